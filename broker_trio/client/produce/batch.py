"""Cuts a batch of messages into requests, and makes receipts from the brokers' responses.

    messages ──▶ piece (≤ batch_bytes_max, ≤ batch_messages_max) ──▶ one queue, consecutive offsets
             └─▶ piece …                                          ──▶ perhaps another queue

`Producer.send_batch` sends each *piece of a batch* as one request, and a broker stores all of it or
nothing. The response names the piece's first offset and each record's id.

`receipt_of` serves single sends too. It is `@compiled`: where the optional C module is built, a C
function with the same result replaces it.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from broker_trio.client.produce.message import OutgoingMessage
from broker_trio.client.produce.receipt import DURABILITIES, Durability, Receipt
from broker_trio.client.routes.calls import number_of
from broker_trio.model.codes import ResponseCode
from broker_trio.model.route import MessageQueue
from broker_trio.native import compiled
from broker_trio.wire.frames.command import Command
from broker_trio.wire.records.batch import ITEM_OVERHEAD, BatchItem, encode_batch

ONE_BYTES: Final = ITEM_OVERHEAD
STATUS: Final[dict[int, str]] = {code: code.name for code in ResponseCode}
"""The names by code: `ResponseCode(code).name` is slow."""
_NAMES: Final = (
    *("code", "ext", "message_id", "topic", "broker_name"),
    *("msgId", "queueId", "queueOffset", "durability", "epoch"),
)
"""The attributes and fields that the compiled `receipt_of` reads, in the order that it expects."""


def pieces(
    messages: Sequence[OutgoingMessage], bytes_max: int, count_max: int
) -> Iterator[Sequence[OutgoingMessage]]:
    """Cut in order, each piece within both limits. A message above `bytes_max` goes alone."""
    begin = 0
    size = 0
    for at, message in enumerate(messages):
        more = ONE_BYTES + len(message.body) + len(message.properties.encode())
        if at > begin and (size + more > bytes_max or at - begin >= count_max):
            yield messages[begin:at]
            begin = at
            size = 0
        size += more
    if begin < len(messages):
        yield messages[begin:]


def body_of(piece: Sequence[OutgoingMessage]) -> bytes:
    """The body of the request that sends this piece."""
    return encode_batch(
        BatchItem(0, message.body, message.properties.encode()) for message in piece
    )


@compiled(Receipt, STATUS, DURABILITIES, _NAMES, falls_back=True)
def receipt_of(
    response: Command, message: OutgoingMessage, queue: MessageQueue, attempt: int
) -> Receipt:
    """The receipt of one message. Raises `RemoteProtocolError` for a malformed response."""
    ext = response.ext
    return Receipt(
        STATUS[response.code],
        message.message_id,
        str(ext.get("msgId", "")),
        message.topic,
        queue.broker_name,
        number_of(response, "queueId", queue.queue_id),
        number_of(response, "queueOffset", -1),
        Durability.of(ext.get("durability")),
        attempt,
        number_of(response, "epoch", 0) if "epoch" in ext else None,
    )


def receipts_of(
    response: Command, piece: Sequence[OutgoingMessage], queue: MessageQueue, attempt: int
) -> list[Receipt]:
    """The receipts of a piece, one a message."""
    first = receipt_of(response, piece[0], queue, attempt)
    ids = first.offset_message_id.split(",")
    if len(ids) != len(piece):  # a broker that stored the piece as one unit
        ids = [first.offset_message_id] * len(piece)
    return [  # Arguments by position take half the time.
        Receipt(
            first.status,
            message.message_id,
            ids[index],
            first.topic,
            first.broker_name,
            first.queue_id,
            first.queue_offset + index,
            first.durability,
            attempt,
            first.epoch,
        )
        for index, message in enumerate(piece)
    ]
