"""The Clock of a running process: wall time for people and records, monotonic time for durations.

Wall time follows the host's clock, steps included. Deadlines, ages and leases use `monotonic`,
which is Trio's own scale, so that a value of it can be a cancel scope's deadline.
"""

import time
from typing import final

import trio

from broker_trio.runtime import ambient


@final
class LoopClock(trio.abc.Clock):
    """The clock of a server's event loop. Unlike Trio's own it is read without a Python call."""

    current_time = staticmethod(time.monotonic)

    def start_clock(self) -> None:
        """Do nothing, because this clock runs already."""

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return deadline - time.monotonic()


@final
class RealClock:
    """The Clock of a running process."""

    wall_ms = staticmethod(ambient.wall_ms)

    def __init__(self) -> None:
        lowlevel = trio.lowlevel
        is_server = lowlevel.in_trio_run() and isinstance(lowlevel.current_clock(), LoopClock)
        self.monotonic = time.monotonic if is_server else trio.current_time  # read for each send
