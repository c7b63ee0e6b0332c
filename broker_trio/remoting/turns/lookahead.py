"""Finds the requests that may pass a connection's backlog of sends. Does no I/O.

A Java client that imports messages writes tens of thousands of sends at once, and its next
heartbeat comes behind them. If that has no response within 3 s, the client closes the connection,
which fails all sends in flight and loses the one-way ones. So heartbeats pass the backlog, and so
do requests for a group's members, which a consumer in the same process makes in the same way.
Neither depends on a send.

`RequestIntake` starts a `Lookahead` when a connection's requests have waited long. It handles the
*urgent* frames that `take_urgent` finds at once, and skips them when it reaches them in order.

Only the length and the first bytes of each frame are read. A request whose header does not begin
as Java writes it stays in its place.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final, final

from broker_trio.model.codes import RequestCode

URGENT_CODES: Final = (RequestCode.HEART_BEAT, RequestCode.GET_CONSUMER_LIST_BY_GROUP)
URGENT_BEGINNINGS: Final = (
    *(b'{"code":%d,' % code for code in URGENT_CODES),  # JSON headers
    *(code.to_bytes(2) for code in URGENT_CODES),  # ROCKETMQ headers
)
URGENT_BYTES_MAX: Final = 256 << 10
PASSED_MAX: Final = 1_024  # Requests that were handled early, and whose place is yet to come.
HEADER_AT: Final = 8
PEEK_BYTES: Final = HEADER_AT + max(map(len, URGENT_BEGINNINGS))


@final
class Lookahead:
    """Goes through the waiting bytes of one connection, ahead of their handling.

    Frames are known by their numbers in the connection, which begin at 1.
    """

    def __init__(self, reads: Iterable[bytes], frames_before: int) -> None:
        """`reads` begin with a frame, and `frames_before` is the number of the one before it."""
        self._reads = deque(reads)
        self._data = b""
        self._at = 0  # Where the next frame begins in `_data`, which may be beyond its end.
        self.frames_seen = frames_before
        self._passed: deque[int] = deque()

    def add(self, data: bytes) -> None:
        self._reads.append(data)

    def take_urgent(self, frames_max: int, frames_handled: int) -> bytes | None:
        """Return the next urgent frame, if it is among the next `frames_max` and is unhandled."""
        for _ in range(frames_max):
            if not self._has_bytes(PEEK_BYTES):
                return None
            size = 4 + int.from_bytes(self._data[self._at : self._at + 4])
            if (
                self._data.startswith(URGENT_BEGINNINGS, self._at + HEADER_AT)
                and self.frames_seen >= frames_handled
                and size <= URGENT_BYTES_MAX
                and len(self._passed) < PASSED_MAX
            ):
                return self._take_frame(size)
            self._at += size
            self.frames_seen += 1
        return None

    def has_passed(self, frame_number: int) -> bool:
        """Return whether this frame was taken early. Ask in the order of the frames."""
        if not self._passed or self._passed[0] != frame_number:
            return False
        self._passed.popleft()
        return True

    def _take_frame(self, size: int) -> bytes | None:
        if not self._has_bytes(size):
            return None
        frame = self._data[self._at : self._at + size]
        self._at += size
        self.frames_seen += 1
        self._passed.append(self.frames_seen)
        return frame

    def _has_bytes(self, size: int) -> bool:
        """Join reads until `_data` has `size` bytes of the next frame, if they have arrived."""
        while self._at + size > len(self._data):
            if not self._reads:
                return False
            rest = self._data[self._at :]
            self._at = max(self._at - len(self._data), 0)
            self._data = rest + self._reads.popleft()
        return True
