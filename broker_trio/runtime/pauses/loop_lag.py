"""Measures how late the event loop runs its timers, which shows whether anything blocks it.

A task sleeps for `INTERVAL_S` again and again, and records how late it woke each time. Every
synchronous task step that takes long shows here: a sweep over a table, a write to a slow disk, the
garbage collector. The metrics collector reads the histogram. The pull handler reads `is_late`, so
that an overloaded master sends lagging consumers to its slave sooner.
"""

from typing import Final, final

import trio

from broker_trio.runtime.histogram import Histogram

INTERVAL_S: Final = 0.1
LATE_S: Final = 0.05  # From this average delay on, the loop counts as overloaded.
RECENT_COUNT: Final = 10  # Each delay enters the moving average with the weight 1 / RECENT_COUNT.
BOUNDS_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)


@final
class LoopLag:
    """Measures how late the event loop runs its timers.

    `delays` counts the wake-ups by how many seconds late they were.
    """

    def __init__(self) -> None:
        # Simulation tests lengthen the interval: on their virtual clock, no timer is ever late.
        self.interval_s = INTERVAL_S
        self.delays = Histogram(BOUNDS_S)
        self._recent_s = 0.0

    @property
    def is_late(self) -> bool:
        """Whether the event loop was overloaded during about the last second."""
        return self._recent_s >= LATE_S

    def observe(self, late_s: float) -> None:
        late_s = max(0.0, late_s)
        self.delays.observe(late_s)
        self._recent_s += (late_s - self._recent_s) / RECENT_COUNT

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Measure until cancelled."""
        task_status.started()
        while True:
            due = trio.current_time() + self.interval_s
            await trio.sleep_until(due)
            self.observe(trio.current_time() - due)
