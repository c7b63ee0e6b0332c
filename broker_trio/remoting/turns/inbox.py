"""Holds the bytes that a server has read from one connection until they are handled; no I/O.

`Connection` adds each socket read here, and `RequestIntake` takes them out in its turns.

When an inbox is full, reading pauses. The kernels' buffers then fill, and TCP slows the sender.
"""

from collections import deque
from typing import Final, final

from broker_trio.remoting.stats import RemotingStats
from broker_trio.remoting.turns.lookahead import Lookahead

JOINED_S: Final = 0.05  # Small reads within this time become one.
JOINED_BYTES_MAX: Final = 16 << 10


@final
class RequestInbox:
    """The reads of one connection that wait for a turn."""

    __slots__ = (
        "_reads",
        "_stats",
        "arrived",
        "has_requests",
        "is_reading_paused",
        "lookahead",
        "size",
    )

    def __init__(self, stats: RemotingStats) -> None:
        self._stats = stats
        self._reads: deque[tuple[bytes, float]] = deque()  # each with the time of its arrival
        self.size = 0
        self.arrived = 0.0  # When the read that was taken last arrived.
        self.has_requests = False  # No turn has come to the end of what was read.
        self.is_reading_paused = False
        self.lookahead: Lookahead | None = None  # None unless requests have waited long.

    def add(self, data: bytes, now: float) -> None:
        self.has_requests = True
        self.size += len(data)
        self._stats.queued_bytes += len(data)
        if self.lookahead is not None:
            self.lookahead.add(data)
        if self._reads:
            last, arrived = self._reads[-1]
            if now - arrived < JOINED_S and len(last) < JOINED_BYTES_MAX:
                self._reads[-1] = (last + data, arrived)
                return
        self._reads.append((data, now))

    def take(self) -> bytes:
        """Remove the oldest read."""
        data, self.arrived = self._reads.popleft()
        self.size -= len(data)
        self._stats.queued_bytes -= len(data)
        return data

    def list_reads(self) -> list[bytes]:
        return [data for data, _arrived in self._reads]

    def clear(self) -> None:
        self._reads.clear()
        self._stats.queued_bytes -= self.size
        self.size = 0
        self.has_requests = False
        self.lookahead = None
