"""Tracks by the monotonic clock how long the messages of a delay level have waited.

The consume queue holds due times by the wall clock, which are too far ahead once that clock is set
back. So delays.py also keeps *arrival marks*, which record roughly when each message arrived. A
message is due at the latest after its delay plus a 64th of that. Messages older than this process
count as having arrived at its start.

    marks   (offset 0, t0)   (offset 41, t1)   (offset 977, t2)     offsets 41 … 976 came after t1
                                                                    and within that 64th
"""

from collections import deque
from typing import Final, NamedTuple, final

SPREAD: Final = 1 / 64  # of a level's delay
MARKS_MAX: Final = 256


class _ArrivalMark(NamedTuple):
    """The messages from this offset to the next mark arrived at about this time."""

    offset: int
    time: float


@final
class WaitingSince:
    """The arrival times of one delay level, in seconds of the monotonic clock."""

    def __init__(self, delay_s: float, now: float) -> None:
        self.delay_s = delay_s
        self._spread_s = delay_s * SPREAD
        self._within_s = delay_s + self._spread_s
        self._marks = deque([_ArrivalMark(0, now)])

    def came(self, offset: int, now: float) -> None:
        """Record the arrival of a message. Offsets ascend unless the commit log was truncated."""
        marks = self._marks
        while marks and marks[-1].offset >= offset:
            marks.pop()
        if not marks or now > marks[-1].time + self._spread_s:
            marks.append(_ArrivalMark(offset, now))
            if len(marks) > MARKS_MAX:  # Delivery has stopped, so merge the two oldest marks.
                oldest = marks.popleft()
                marks[0] = _ArrivalMark(oldest.offset, marks[0].time)

    def due_by(self, offset: int) -> float:
        """Return the latest due time of a message, and drop the marks of earlier offsets."""
        marks = self._marks
        while len(marks) > 1 and marks[1].offset <= offset:
            marks.popleft()
        return marks[0].time + self._within_s
