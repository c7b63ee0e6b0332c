"""Lets synchronous code wake a sleeping background task, at once or within a given time.

The task loops on `await alarm.wait()`. Code that has work for it calls `alarm.within(seconds)`.
The reservation journal of pop, for example, uses this to batch its writes.
"""

from math import inf
from typing import final

import trio


@final
class Alarm:
    """Rings at the earliest time that was asked for since it last rang."""

    def __init__(self) -> None:
        self._scope = trio.CancelScope()

    def within(self, seconds: float) -> None:
        """Make the current or next `wait` return in `seconds` at the latest."""
        deadline = trio.current_time() + max(seconds, 0.0)
        self._scope.deadline = min(self._scope.deadline, deadline)

    async def wait(self, seconds_max: float = inf) -> None:
        """Sleep until the alarm rings, or for `seconds_max`. Only one task may wait."""
        self.within(seconds_max)
        with self._scope:
            await trio.sleep_forever()
        self._scope = trio.CancelScope()
