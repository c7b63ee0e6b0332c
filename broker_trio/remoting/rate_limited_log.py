"""Limits log lines to one in ten seconds, for events that clients can cause as often as they like.

    events   x  x x xx   x        x
    logged   0                    5      each line says how many events before it were not logged

It keeps only a time and a count, so that clients cannot fill the memory with different names.
"""

from typing import Final, final

INTERVAL_S: Final = 10.0


@final
class LogLimit:
    """Decides which of many equal events are logged."""

    def __init__(self, interval_s: float = INTERVAL_S) -> None:
        self._interval_s = interval_s
        self._logged_at = float("-inf")
        self._skipped = 0

    def skipped_before(self, now: float) -> int | None:
        """If an event at `now` is to be logged, the number of events skipped before it; else None.

        `now` is in monotonic seconds.
        """
        if now - self._logged_at < self._interval_s:
            self._skipped += 1
            return None
        skipped = self._skipped
        self._skipped = 0
        self._logged_at = now
        return skipped
