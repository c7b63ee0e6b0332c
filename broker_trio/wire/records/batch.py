"""Encodes and decodes the body of a batch send: several messages for one queue.

    i32 totalSize   i32 magic 0   i32 bodyCRC 0   i32 flag   i32 bodyLength  body
    i16 propertiesLength  properties          … and the next item follows without padding

The messages share topic, sysFlag, born time and host; each becomes an ordinary record. As in
RocketMQ, readers use the two lengths and ignore the first three fields, which some clients leave at
zero.
"""

from collections.abc import Iterable
from struct import Struct
from typing import Final, NamedTuple

from broker_trio.model.errors import LocalProtocolError, RemoteProtocolError
from broker_trio.model.message import PROPERTIES_SIZE_MAX

ITEM_OVERHEAD: Final = 22  # bytes around an item's body and properties
ITEMS_MAX: Final = 65_536  # a larger batch is refused

_HEAD: Final = Struct(">iiiii")
_FLAG_AND_LENGTH: Final = Struct(">12xii")
_SHORT: Final = Struct(">h")
_new: Final = tuple.__new__  # a named tuple's own constructor costs twice as much


class BatchItem(NamedTuple):
    """One message of a batch; properties as sent."""

    flag: int
    body: bytes
    properties: bytes


def decode_batch(body: bytes, items_max: int = ITEMS_MAX) -> list[BatchItem]:
    """All items, in order. Raises RemoteProtocolError for bad lengths and too many items."""
    items: list[BatchItem] = []
    at = 0
    end = len(body)
    while at < end:
        if end - at < ITEM_OVERHEAD or len(items) >= items_max:
            raise RemoteProtocolError(f"batch item {len(items)}: {end - at} bytes left over")
        flag, body_size = _FLAG_AND_LENGTH.unpack_from(body, at)
        begin = at + 20
        middle = begin + body_size
        if body_size < 0 or middle + 2 > end:
            raise RemoteProtocolError(f"batch item {len(items)}: body of {body_size} bytes")
        (properties_size,) = _SHORT.unpack_from(body, middle)
        at = middle + 2 + properties_size
        if properties_size < 0 or at > end:
            raise RemoteProtocolError(f"batch item {len(items)}: {properties_size} property bytes")
        items.append(_new(BatchItem, (flag, body[begin:middle], body[middle + 2 : at])))
    return items


def read_first_properties(body: bytes) -> bytes:
    """The first item's properties, without the cost of the others; empty if it is malformed."""
    if len(body) < ITEM_OVERHEAD:
        return b""
    _flag, body_size = _FLAG_AND_LENGTH.unpack_from(body)
    begin = ITEM_OVERHEAD + body_size
    if body_size < 0 or begin > len(body):
        return b""
    (properties_size,) = _SHORT.unpack_from(body, begin - _SHORT.size)
    return body[begin : begin + max(properties_size, 0)]


def encode_batch(items: Iterable[BatchItem]) -> bytes:
    """The body of these items. Raises LocalProtocolError for too long properties."""
    parts: list[bytes] = []
    for flag, body, properties in items:
        if len(properties) > PROPERTIES_SIZE_MAX:
            raise LocalProtocolError(f"{len(properties)} property bytes, at most 32767 fit")
        total = ITEM_OVERHEAD + len(body) + len(properties)
        parts += _HEAD.pack(total, 0, 0, flag, len(body)), body
        parts += _SHORT.pack(len(properties)), properties
    return b"".join(parts)
