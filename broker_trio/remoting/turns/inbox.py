"""Holds the bytes that a server has read from one connection until they are handled; no I/O.

`RequestIntake` adds each socket read here, and takes the reads out in the connection's turns.

When an inbox is full, reading pauses. The kernels' buffers then fill, and TCP slows the sender.
"""

from collections import deque
from typing import Final, final

import msgspec

JOINED_S: Final = 0.05  # Small reads within this time become one.
JOINED_BYTES_MAX: Final = 16 << 10


class _SocketRead(msgspec.Struct, gc=False):
    data: bytes
    arrived: float


@final
class RequestInbox:
    """The reads of one connection that wait for a turn."""

    __slots__ = ("_reads", "arrived", "has_requests", "is_reading_paused", "size")

    def __init__(self) -> None:
        self._reads: deque[_SocketRead] = deque()
        self.size = 0
        self.arrived = 0.0  # When the read that was taken last arrived.
        self.has_requests = False  # No turn has come to the end of what was read.
        self.is_reading_paused = False

    def add(self, data: bytes, now: float) -> None:
        self.has_requests = True
        self.size += len(data)
        if self._reads:
            last = self._reads[-1]
            if now - last.arrived < JOINED_S and len(last.data) < JOINED_BYTES_MAX:
                last.data += data
                return
        self._reads.append(_SocketRead(data, now))

    def take(self) -> bytes:
        """Remove the oldest read."""
        read = self._reads.popleft()
        self.size -= len(read.data)
        self.arrived = read.arrived
        return read.data

    def list_reads(self) -> list[bytes]:
        return [read.data for read in self._reads]

    def clear(self) -> None:
        self._reads.clear()
        self.size = 0
        self.has_requests = False
