"""Lets plain functions shorten the sleep of a task."""

from math import inf
from typing import final

import trio


@final
class Alarm:
    """Rings at the earliest time that was asked for since it last rang."""

    def __init__(self) -> None:
        self._scope = trio.CancelScope()

    def within(self, seconds: float) -> None:
        deadline = trio.current_time() + max(seconds, 0.0)
        self._scope.deadline = min(self._scope.deadline, deadline)

    async def wait(self, seconds_max: float = inf) -> None:
        self.within(seconds_max)
        with self._scope:
            await trio.sleep_forever()
        self._scope = trio.CancelScope()
