"""Decides when the oldest pending timer is copied to the end of the commit log.

The master's `TimerService` applies this rule when it has no timer to deliver.

Retention deletes segments in order, and none that has a pending timer. So one timer for next month
would keep a month of all other messages. A move costs a write, so a timer moves only for one of
three reasons:

* Age: it was stored over a day ago. So it holds back retention by about a day at most.
* Count: very many of the timers that were stored after it are finished.
* Space: the log from it to the end is much larger than all pending timers together. All of them
  count, because all may have to be copied before that part of the log can be deleted.
"""

from typing import Final, NamedTuple

AGE_MS_MAX: Final = 24 * 3_600_000  # An older record moves, however little space that frees.
KEPT_FACTOR: Final = 8  # A timer moves if it retains this many times the pending timers' bytes.
KEPT_FACTOR_SHORT: Final = 2  # the factor while the disk is short of space
DONE_MIN: Final = 250_000  # Fewer finished timers after a pending one are no reason to move it.


class MovingRule(NamedTuple):
    """The state of the store and of the pending timers, by which one timer is judged."""

    now_ms: int
    log_end: int  # the commit-log offset of the next record
    segment_bytes: int
    short_of_space: bool
    queue_end: int  # the offset after the newest known timer in the timers' queue
    pending_count: int
    pending_bytes: int  # the size of all pending timers' records

    def moves(self, offset: int, position: int, stored_ms: int) -> bool:
        """Return whether to copy the oldest pending timer.

        `offset` is its offset in the timers' queue, and `position` that in the commit log.
        """
        if self.now_ms - stored_ms > AGE_MS_MAX:
            return True
        # The index in memory has 4 bytes for each offset from this timer to the queue's end, and a
        # start reads all those records again. Those beyond `pending_count` are finished timers.
        # Move it if they outnumber both the pending timers and `DONE_MIN`.
        if self.queue_end - offset > self.pending_count + max(self.pending_count, DONE_MIN):
            return True
        if position // self.segment_bytes == self.log_end // self.segment_bytes:
            return False  # It is in the newest segment, so a copy would free nothing.
        kept = self.log_end - position
        if self.short_of_space:
            return kept > KEPT_FACTOR_SHORT * self.pending_bytes
        return kept > KEPT_FACTOR * self.pending_bytes + self.segment_bytes
