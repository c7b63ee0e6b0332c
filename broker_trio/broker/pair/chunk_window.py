"""Decides how many chunks of the log may be in flight to the slave at once. No I/O.

The master (stream/master.py) holds small writes back for a moment while the window is full.

A chunk costs both replicas an fsync and several wake-ups, however small it is. If the master waits
for an ack before it sends more, the writes of that time go into one chunk and share that cost. That
pays while the slave is busy. While a chunk only travels, the wait just adds a round trip. The times
of the acks tell the two cases apart:

    chunk ├─ round trip: the fastest ack so far ─┼─ queueing for CPU or disk ─┤ the recent median

The window is 1 + round trip / queueing time, rounded down. A pair on a fast network or with a busy
slave therefore has one chunk in flight, and a distant slave with time to spare gets several.
"""

from collections import deque
from math import inf
from typing import Final, NamedTuple, final

ACKS_PER_RESIZE: Final = 32
QUEUEING_S_MIN: Final = 0.001  # A shorter wait is not worth the cost of a chunk.
CHUNKS_MAX: Final = 8


class _SentChunk(NamedTuple):
    end: int
    sent_at: float


@final
class ChunkWindow:
    """The window of one connection. It decides when writes are sent, and confirms none."""

    def __init__(self) -> None:
        self.size = 1
        self._round_trip_s = inf  # never reset, because under load even the fastest ack is slow
        self._in_flight: deque[_SentChunk] = deque(maxlen=CHUNKS_MAX)
        self._ack_seconds: list[float] = []

    def is_full(self) -> bool:
        return len(self._in_flight) >= self.size

    def note_sent(self, end: int, now: float) -> None:
        self._in_flight.append(_SentChunk(end, now))

    def note_acked(self, held: int, now: float) -> None:
        """Note that the slave holds the log up to the offset `held`."""
        while self._in_flight and self._in_flight[0].end <= held:
            self._ack_seconds.append(now - self._in_flight.popleft().sent_at)
        if len(self._ack_seconds) >= ACKS_PER_RESIZE:
            self._resize()

    def _resize(self) -> None:
        seconds = sorted(self._ack_seconds)
        self._ack_seconds.clear()
        self._round_trip_s = min(self._round_trip_s, seconds[0])
        median_s = seconds[len(seconds) // 2]
        queueing_s = max(median_s - self._round_trip_s, QUEUEING_S_MIN)
        self.size = min(1 + int(self._round_trip_s / queueing_s), CHUNKS_MAX)
