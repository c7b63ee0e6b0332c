"""Decodes the response to a lite pop: each message with its lite topic and its handle.

The records are those of the parent's queues. A handle (wire/pop/handles.py) names queue 0 and the
offset within the lite topic instead.
"""

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.message import (
    PROPERTY_INNER_MULTI_QUEUE_OFFSET,
    PROPERTY_LITE_TOPIC,
    PROPERTY_POP_CK,
    MessageExt,
)
from broker_trio.model.parse.numbers import whole_number
from broker_trio.wire.lite.headers import PopLiteMessageResponseHeader
from broker_trio.wire.pop.handles import IN_TOPIC, PopHandle, PoppedMessage, parse_handle
from broker_trio.wire.records.record import Buffer, decode_records


def popped_lite_messages(
    header: PopLiteMessageResponseHeader, body: Buffer, broker_name: str
) -> list[PoppedMessage]:
    """Decode the response of one of our brokers. Raises `RemoteProtocolError`."""
    messages = decode_records(body)
    attempts = (header.attempts or "").split(",")
    if len(attempts) != len(messages):
        raise RemoteProtocolError(f"{len(attempts)} attempts for {len(messages)} popped messages")
    popped = []
    for message, attempt_text in zip(messages, attempts, strict=True):
        attempt = whole_number(attempt_text)
        lite_topic = message.properties.get(PROPERTY_LITE_TOPIC)
        if not attempt or not lite_topic:
            raise RemoteProtocolError("a message of a lite pop lacks its attempt or its lite topic")
        handle = _read_handle(header, message, broker_name)
        counted = msgspec.structs.replace(message, reconsume_times=attempt - 1)
        popped.append(PoppedMessage(counted, handle, attempt, lite_topic))
    return popped


def _read_handle(
    header: PopLiteMessageResponseHeader, message: MessageExt, broker_name: str
) -> PopHandle:
    """Return a message's handle. A dead letter that was sent back has its own, in POP_CK."""
    if PROPERTY_POP_CK in message.properties:
        return parse_handle(message.properties[PROPERTY_POP_CK])
    offset = whole_number(message.properties.get(PROPERTY_INNER_MULTI_QUEUE_OFFSET, ""))
    if offset is None:
        raise RemoteProtocolError("a message of a lite pop has no lite offset")
    return PopHandle(
        start=offset,
        pop_time=header.pop_time,
        invisible_time=header.invisible_time,
        revive_qid=header.revive_qid,
        retry=IN_TOPIC,
        broker_name=broker_name,
        queue_id=0,
        offset=offset,
    )
