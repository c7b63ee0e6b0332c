"""Maps commit-log offsets to store times, from one mark a second.

message_ages.py uses it to estimate the age of a recent message without reading the disk.

    log    ──●────────●───────●───────────●·········   the end at the last mark
    marks    o1,t1    o2,t2   o3,t3       o4,now

A new mark pairs the end of the commit log with the current time. Once a record is at that offset,
its store time replaces the mark's. This matters on a slave, whose records the master stored
earlier. Store times ascend with offsets, so a message between two marks was stored no earlier than
the first mark's time, and at most about a second later.

The caller sets the marks and reads the records. A mark serves all queues and groups, so it costs
the same for one queue as for 50,000. A commit log that does not grow gets no new marks.
"""

import sys
from bisect import bisect_right
from typing import Final, final

MARKS_MAX: Final = 600  # at a mark a second: ten minutes, and longer where nothing is stored
TRIM: Final = 60  # old marks that are dropped together


@final
class StoreTimes:
    """The marks of one commit log. Times are in ms since 1970."""

    def __init__(self, marks_max: int = MARKS_MAX) -> None:
        assert marks_max >= TRIM
        self._marks: list[tuple[int, int]] = []  # (commit-log offset, time), both ascending
        self._read = 0  # the number of leading marks that have their record's own store time
        self._marks_max = marks_max

    @property
    def begin(self) -> int:
        """The first mark's offset; the store times before it are unknown."""
        return self._marks[0][0] if self._marks else sys.maxsize

    def note(self, end: int, now_ms: int) -> None:
        """Mark the current end of the commit log. A truncation drops all earlier marks."""
        marks = self._marks
        if marks and end < marks[-1][0]:
            marks.clear()
            self._read = 0
        if marks and end == marks[-1][0]:
            marks[-1] = end, now_ms  # no record is at that offset yet
            return
        marks.append((end, now_ms))
        if len(marks) > self._marks_max:
            del marks[:TRIM]
            self._read = max(0, self._read - TRIM)

    def unread(self, visible_end: int) -> int | None:
        """The offset of the first mark whose record is visible and not read yet, or None."""
        if self._read < len(self._marks) and self._marks[self._read][0] < visible_end:
            return self._marks[self._read][0]
        return None

    def note_store_time(self, stored_ms: int | None) -> None:
        """Give the first unread mark the store time of the first record at or after it.

        If that record cannot be read any more (None), the mark is dropped.
        """
        if stored_ms is None:
            del self._marks[self._read]
        else:
            self._marks[self._read] = self._marks[self._read][0], stored_ms
            self._read += 1

    def stored_since(self, offset: int) -> int | None:
        """A lower bound of the store time at a commit-log offset; None before the first mark."""
        mark = bisect_right(self._marks, (offset, sys.maxsize)) - 1
        return None if mark < 0 else self._marks[mark][1]
