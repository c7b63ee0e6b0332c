"""Moves the decisions of one socket read to its front, and decodes similar ones together.

Each thread of a transactional producer writes a decision and then its next send, so the two kinds
alternate. A decision needs the answer to its half message, and so depends on no frame of its own
read except the decisions before it. Both kinds keep their order among themselves.
"""

from collections.abc import Iterator
from functools import lru_cache
from struct import Struct
from typing import Final

import msgspec

from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire.frames.command import ONEWAY, Serialize
from broker_trio.wire.frames.serialize import decode_header
from broker_trio.wire.headers.base import from_ext
from broker_trio.wire.headers.transaction import EndTransactionRequestHeader
from broker_trio.wire.sends.burst import BURST_MAX

_HEAD: Final = Struct(">iB3x")
_START: Final = Struct(">iIh")  # frame length, serialisation with header length, ROCKETMQ code
_BEGINNINGS: Final[dict[int, bytes]] = {  # of the header of a decision, as Java writes it
    Serialize.ROCKETMQ: RequestCode.END_TRANSACTION.to_bytes(2, "big"),
    Serialize.JSON: b'{"code":%d,' % RequestCode.END_TRANSACTION,
}
_VARYING: Final = ("tranStateTableOffset", "commitLogOffset", "msgId", "transactionId")
_FRAME_MAX: Final = 1_024  # bytes; bounds the cached layouts


def decisions_first(data: bytes | bytearray) -> bytes | bytearray:
    """Reorder the frames in `data`, which begins with one. An unfinished or broken rest stays."""
    if b"commitOrRollback" not in data:
        return data
    decisions, others = list[bytes | bytearray](), list[bytes | bytearray]()
    at, size = 0, len(data)
    while at + _HEAD.size < size:
        total, serialize = _HEAD.unpack_from(data, at)
        end, beginning = at + 4 + total, _BEGINNINGS.get(serialize)
        if beginning is None or not at + _HEAD.size < end <= size:
            break
        frame = data[at:end]
        (decisions if frame.startswith(beginning, _HEAD.size) else others).append(frame)
        at = end
    return b"".join((*decisions, *others, data[at:]))


def similar_decisions(
    data: bytes | bytearray, at: int, size: int
) -> Iterator[EndTransactionRequestHeader]:
    """Yield the headers of one-way ROCKETMQ decisions of `size` bytes each, from `at` on.

    Stops before a frame that differs from the first in more than opaque, offsets and ids. That
    frame is left to the general decoder, which also reports any error.
    """
    start = (size - 4, Serialize.ROCKETMQ << 24 | size - _HEAD.size, RequestCode.END_TRANSACTION)
    if not _START.size < size <= _FRAME_MAX or _START.unpack_from(data, at) != start:
        return
    first = _first(bytes(data[at : at + size]))
    if first is None:
        return
    header, layout, (queue_at, log_at, id_at, transaction_at) = first
    shared = layout.unpack_from(data, at)[::2]
    for begin in range(at, len(data) - size + 1, size)[:BURST_MAX]:
        row = layout.unpack_from(data, begin)
        if row[::2] != shared:
            return
        try:
            header = msgspec.structs.replace(
                header,
                tran_state_table_offset=_offset(row[queue_at]),
                commit_log_offset=_offset(row[log_at]),
                msg_id=row[id_at].decode(),
                transaction_id=row[transaction_at].decode(),
            )
        except ValueError:
            return
        yield header


def _offset(text: bytes) -> int:
    if not text.isdigit() or text < b"1" or len(text) > 18:
        raise ValueError(f"{text!r} is no positive number of up to 18 digits")
    return int(text)


def _first(frame: bytes) -> tuple[EndTransactionRequestHeader, Struct, list[int]] | None:
    """Return the header and the `_layout` of a frame that can begin a burst."""
    try:
        command = decode_header(Serialize.ROCKETMQ, frame[_HEAD.size :])
        header = from_ext(command.ext, EndTransactionRequestHeader)
    except (RemoteProtocolError, msgspec.ValidationError):
        return None
    layout, places = _layout(tuple(command.ext), tuple(map(len, map(str, command.ext.values()))))
    # The layout is too short if there is a remark, an empty or repeated field, or a wide character.
    if command.flag != ONEWAY or layout.size != len(frame) or len(places) != len(_VARYING):
        return None
    return header, layout, places


@lru_cache(64)
def _layout(names: tuple[str, ...], sizes: tuple[int, ...]) -> tuple[Struct, list[int]]:
    """Return a Struct that cuts shared and varying bytes in turns, and the places of `_VARYING`."""
    widths = [13, 4, 12]  # the bytes before the opaque, the opaque, and those up to the fields
    places: dict[str, int] = {}
    for name, size in zip(names, sizes, strict=True):
        widths[-1] += 2 + len(name) + 4
        if name in _VARYING:
            places[name] = len(widths)
            widths += size, 0
        else:
            widths[-1] += size
    pattern = "".join(f"{width}s" for width in widths)
    return Struct(pattern), [places[name] for name in _VARYING if name in places]
