"""Keeps a master from copying the same messages forward without end. No I/O.

If most of the commit log waits, each copy soon lies in the oldest segment again, and copying frees
nothing. A *lap* copies each waiting message once. The next lap begins only when the log has grown
by at least as many other bytes as the last one has copied.
"""

from typing import final


@final
class CopyLaps:
    """Counts the copies of the present lap. A restart forgets them, which allows one more lap."""

    def __init__(self) -> None:
        self._begin = 0  # the log's end before the lap's first copy
        self._copied_bytes = 0

    def allows(self, position: int, log_end: int) -> bool:
        """Whether the record at this commit-log offset may be copied."""
        return position < self._begin or log_end - self._begin >= 2 * self._copied_bytes

    def note_copies(self, position: int, copies: range) -> None:
        """Note that records from `position` on were copied to this part of the commit log."""
        if position >= self._begin:
            self._begin = copies.start
            self._copied_bytes = 0
        self._copied_bytes += len(copies)
