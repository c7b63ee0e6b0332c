"""Gives the tasks of a load generator the times at which their sends are due, at one steady rate.

    rate 100/s     due 0.00  0.01  0.02  0.03  …

Two kinds of load differ in what they do after a stall. One that *catches up* makes every send that
was due, so that the wait during the stall shows in its measurements (a load that skips those sends
measures the fast ones only: "coordinated omission"). One that *skips* goes on at its rate from now,
so that a cluster that has just recovered gets no burst.
"""

from typing import final


@final
class Pace:
    """A schedule of `rate` sends a second from `begin` on. At rate 0 a send is always due."""

    def __init__(self, rate: float, begin: float, *, catch_up: bool) -> None:
        assert rate >= 0
        self._interval = 1.0 / rate if rate else 0.0
        self._next = begin
        self._catch_up = catch_up

    @property
    def interval(self) -> float:
        """Seconds between two sends; 0 where there is no rate."""
        return self._interval

    def take(self, now: float) -> float:
        """Claim the next send, and return when it is due: `now` or earlier if it is late."""
        if not self._interval:
            return now
        due = self._next
        if not self._catch_up and due < now - self._interval:
            due = now
        self._next = due + self._interval
        return due

    def missed(self, now: float) -> int:
        """Count the sends that were due before `now` and have not been claimed."""
        if not self._interval or self._next >= now:
            return 0
        return int((now - self._next) / self._interval)
