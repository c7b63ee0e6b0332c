"""Moves the decisions of one socket read to its front, so that its half messages form a burst.

Each thread of a transactional producer writes a decision and then its next send, so the two kinds
alternate. A decision needs the answer to its half message, and so depends on no frame of its own
read except the decisions before it. Both kinds keep their order among themselves.
"""

from struct import Struct
from typing import Final

from broker_trio.model.codes import RequestCode
from broker_trio.wire.frames.command import Serialize

_HEAD: Final = Struct(">iB3x")
_BEGINNINGS: Final[dict[int, bytes]] = {  # of the header of a decision, as Java writes it
    Serialize.ROCKETMQ: RequestCode.END_TRANSACTION.to_bytes(2, "big"),
    Serialize.JSON: b'{"code":%d,' % RequestCode.END_TRANSACTION,
}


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
