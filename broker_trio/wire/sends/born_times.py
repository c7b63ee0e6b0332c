"""Encodes the born times of a batch of dead letters, which `dlq send-back` sends to a retry topic.

A batch has only one born time, and RocketMQ's brokers refuse a batch to a retry topic. Ours accept
one whose header has this property, with a time in ms for each message:

    DLQ_BORN_TIMES 0x01 1700000000000,1700000000250,… 0x02
"""

from collections.abc import Iterable
from typing import Annotated, Final

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire.records.properties import format_properties, parse_properties

BORN_TIMES: Final = "DLQ_BORN_TIMES"
_DECODER: Final = msgspec.json.Decoder(
    list[Annotated[int, msgspec.Meta(ge=-(1 << 63), le=(1 << 63) - 1)]]
)


def encode_born_times(times_ms: Iterable[int]) -> str:
    """Return the `properties` of the batch's header."""
    return format_properties({BORN_TIMES: ",".join(map(str, times_ms))}).decode()


def decode_born_times(properties: str | None) -> list[int]:
    """Return the times, or none without that property. Raises `RemoteProtocolError`."""
    text = parse_properties(properties or "").get(BORN_TIMES, "")
    try:
        return _DECODER.decode(f"[{text}]".encode(errors="replace"))
    except msgspec.DecodeError as error:
        raise RemoteProtocolError(f"property {BORN_TIMES}: {error}") from error
