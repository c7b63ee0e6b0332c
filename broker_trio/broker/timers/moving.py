"""Decides when the oldest pending timer is copied to the end of the commit log.

Retention deletes segments in order, so one timer for next month would keep a month of all other
messages. Copying costs writes, so a timer moves only if that frees much more than it writes.
"""

from typing import Final, NamedTuple

AGE_MS_MAX: Final = 24 * 3_600_000
KEPT_FACTOR: Final = 8  # A timer moves if it retains this many times the pending timers' bytes.
KEPT_FACTOR_SHORT: Final = 2  # the factor while the disk is short of space
DONE_MIN: Final = 250_000  # Fewer finished timers behind a pending one are no reason to move it.


class MovingRule(NamedTuple):
    """The state of the store and of the pending timers, by which one timer is judged."""

    now_ms: int
    log_end: int
    segment_bytes: int
    short_of_space: bool
    queue_end: int
    pending_count: int
    pending_bytes: int

    def moves(self, offset: int, position: int, stored_ms: int) -> bool:
        """Return whether to copy the timer at this queue `offset` and commit-log `position`."""
        if self.now_ms - stored_ms > AGE_MS_MAX:
            return True
        # Each finished timer behind it costs 4 bytes of memory, and is read again at a start.
        if self.queue_end - offset > self.pending_count + max(self.pending_count, DONE_MIN):
            return True
        if position // self.segment_bytes == self.log_end // self.segment_bytes:
            return False
        kept = self.log_end - position
        if self.short_of_space:
            return kept > KEPT_FACTOR_SHORT * self.pending_bytes
        return kept > KEPT_FACTOR * self.pending_bytes + self.segment_bytes
