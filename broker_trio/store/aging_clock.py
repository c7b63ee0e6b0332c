"""Keeps retention from deleting messages early when the wall clock jumps forward.

A file's age is the wall clock minus the time of its last write. If the clock is set forward by a
year, even for a few seconds, every file looks old enough to be deleted. So `AgingClock` ignores a
forward jump (a step) for a whole retention period. By then everything written before the step has
really expired. A step back is followed at once, since it only makes messages stay longer.

A starting broker cannot tell a wrong clock from a long downtime. So it ignores the time since its
last message for up to an hour, in which NTP or an operator can correct the clock.
"""

from collections import deque
from typing import Final, NamedTuple, final

import structlog

from broker_trio.runtime.seams import Clock

STEP_MS_MIN: Final = 5_000  # a smaller change between two readings is drift, or a busy host
START_DOUBTED_MS: Final = 3_600_000
READINGS_MAX: Final = 100

log = structlog.get_logger()


class EarlierReading(NamedTuple):
    """An earlier setting of the wall clock that retention still uses.

    `offset_ms` is wall time minus monotonic time. It applies until the monotonic time `until_ms`.
    """

    offset_ms: int
    until_ms: int
    is_step: bool = False


@final
class AgingClock:
    """Watches the wall clock. Call `now_ms` every few seconds, so that it sees short steps too."""

    def __init__(self, clock: Clock, retention_ms: int) -> None:
        self._clock = clock
        self._retention_ms = retention_ms
        self._offset_ms: int | None = None
        self._earlier: deque[EarlierReading] = deque()  # ascending by offset_ms and until_ms
        self.steps = {"forward": 0, "back": 0}  # jumps of the wall clock seen so far

    def change_retention(self, retention_ms: int) -> None:
        """Set the retention period. A longer one also extends how long past steps are ignored."""
        longer_ms = max(0, retention_ms - self._retention_ms)
        self._retention_ms = retention_ms
        self._earlier = deque(
            one._replace(until_ms=one.until_ms + longer_ms) if one.is_step else one
            for one in self._earlier
        )

    def doubt_time_since(self, newest_ms: int) -> None:
        """Ignore the downtime since the store time `newest_ms` for up to `START_DOUBTED_MS`."""
        monotonic_ms = self._monotonic_ms()
        until_ms = monotonic_ms + min(START_DOUBTED_MS, self._retention_ms)
        self._keep(EarlierReading(newest_ms - monotonic_ms, until_ms))

    def now_ms(self) -> int:
        """Return the wall clock's time without the forward steps that are still ignored."""
        wall_ms = self._clock.wall_ms()
        monotonic_ms = self._monotonic_ms()
        before_ms = self._offset_ms
        self._offset_ms = wall_ms - monotonic_ms
        if before_ms is not None and abs(step_ms := self._offset_ms - before_ms) >= STEP_MS_MIN:
            self.steps["forward" if step_ms > 0 else "back"] += 1
            log.warning("clock.stepped", by_s=round(step_ms / 1_000))
            self._keep(EarlierReading(before_ms, monotonic_ms + self._retention_ms, is_step=True))
        while self._earlier and self._earlier[0].until_ms <= monotonic_ms:
            self._earlier.popleft()
        if not self._earlier:
            return wall_ms
        # Earlier settings of the clock still apply, and the first is the one furthest behind. Use
        # the time that it would show now, unless the wall clock has been set back even further.
        return min(wall_ms, monotonic_ms + self._earlier[0].offset_ms)

    def _monotonic_ms(self) -> int:
        return int(self._clock.monotonic() * 1_000)

    def _keep(self, reading: EarlierReading) -> None:
        while self._earlier and self._earlier[-1].offset_ms >= reading.offset_ms:
            self._earlier.pop()
        # If there is no room for another reading, the last one applies until the new one's end.
        if len(self._earlier) == READINGS_MAX:
            reading = reading._replace(offset_ms=self._earlier.pop().offset_ms)
        self._earlier.append(reading)
