"""Reads and writes the handles of popped messages, and the lists in the response to a pop.

The consumer sends a handle (broker/pop/) back to acknowledge the message or to change its invisible
time.

    handle            start popTime invisibleTime reviveQid t brokerName queueId offset
    startOffsetInfo   t queueId start;…
    msgOffsetInfo     t queueId offset,offset,…;…
    orderCountInfo    t queueId count;t qo<queueId>%<offset> count;…

`t` says where a message is stored: 0 in the popped topic, 1 or 2 in a pop retry topic. A client
builds the handle from the lists, unless the message brings one in its property POP_CK.
"""

from typing import Final

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.message import PROPERTY_POP_CK, MessageExt
from broker_trio.model.names import RETRY_PREFIX, pop_retry_topic_v1, pop_retry_topic_v2
from broker_trio.wire.pop.headers import PopMessageResponseHeader
from broker_trio.wire.records.record import Buffer, decode_records

IN_TOPIC: Final = "0"
IN_RETRY_V1: Final = "1"
IN_RETRY_V2: Final = "2"


def stored_topic(group: str, topic: str, retry: str) -> str:
    """The topic that an ack must name for a handle with this `t`."""
    if retry == IN_RETRY_V1:
        return pop_retry_topic_v1(group, topic)
    return pop_retry_topic_v2(group, topic) if retry == IN_RETRY_V2 else topic


def popped_topic(group: str, stored: str) -> str:
    """The reverse of `stored_topic`."""
    prefix = RETRY_PREFIX + group
    return stored[len(prefix) + 1 :] if stored.startswith((prefix + "_", prefix + "+")) else stored


class PopHandle(msgspec.Struct, frozen=True, gc=False):
    """Names one delivery. Our broker finds the unacknowledged message by queue and offset."""

    start: int
    pop_time: int
    invisible_time: int
    revive_qid: int
    retry: str
    broker_name: str
    queue_id: int
    offset: int

    def __str__(self) -> str:
        return " ".join(map(str, msgspec.structs.astuple(self)))


def parse_handle(text: str) -> PopHandle:
    """Parse the handle of a popped message. Raises `RemoteProtocolError`."""
    try:
        start, pop_time, invisible, revive, retry, broker, queue, offset = text.split(" ")[:8]
        times = int(start), int(pop_time), int(invisible), int(revive)
        return PopHandle(*times, retry, broker, int(queue), int(offset))
    except ValueError:
        raise RemoteProtocolError(f"{text[:100]!r} is no handle of a popped message") from None


def times_of(text: str) -> tuple[int, int]:
    """A handle's popTime and reviveQid, and 0 for one that it lacks."""
    fields = [*text[:100].split(" ", 4), "", "", ""]
    pop_time = fields[1]
    revive_qid = fields[3]
    return (
        int(pop_time) if pop_time.isdecimal() else 0,
        int(revive_qid) if revive_qid.isdecimal() and len(revive_qid) < 10 else 0,
    )


class PoppedMessage(msgspec.Struct, frozen=True):
    """A message of a pop. `attempt` counts from 1."""

    message: MessageExt
    handle: PopHandle
    attempt: int
    lite_topic: str | None = None


def popped_messages(
    header: PopMessageResponseHeader, body: Buffer, broker_name: str
) -> list[PoppedMessage]:
    """Decode the response to a pop, from our broker or Apache's. Raises `RemoteProtocolError`."""
    messages = decode_records(body)
    try:
        starts, counts = _numbers(header.start_offset_info), _numbers(header.order_count_info)
        attempts = [int(one) for one in header.attempts.split(",")] if header.attempts else None
    except ValueError as error:
        raise RemoteProtocolError(f"the lists of a pop are unreadable: {error}") from None
    if attempts is not None and len(attempts) != len(messages):
        raise RemoteProtocolError(f"{len(attempts)} attempts for {len(messages)} popped messages")
    times = header.pop_time, header.invisible_time, header.revive_qid
    popped = []
    for index, message in enumerate(messages):
        queue_id = message.queue_id
        offset = message.queue_offset
        if (text := message.properties.get(PROPERTY_POP_CK)) is not None:
            handle = parse_handle(text)
        else:
            start = starts.get(f"{IN_TOPIC} {queue_id}", offset)
            handle = PopHandle(start, *times, IN_TOPIC, broker_name, queue_id, offset)
        if attempts is not None:  # Only our broker sends this list.
            attempt = attempts[index]
        else:
            # Apache's broker counts earlier deliveries in orderCountInfo for an ordered pop, and
            # otherwise in the message itself.
            count = counts.get(f"{handle.retry} qo{queue_id}%{offset}")
            attempt = 1 + (count or message.reconsume_times)
        popped.append(PoppedMessage(message, handle, attempt))
    return popped


def _numbers(info: str | None) -> dict[str, int]:
    entries = (entry.rpartition(" ") for entry in info.split(";")) if info else ()
    return {key: int(number) for key, _, number in entries}
