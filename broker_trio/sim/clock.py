"""Simulates the clocks of machines: wall time drifts and steps, monotonic time is common.

`Clock` is the interface through which servers read the time, and each simulated machine gives its
server a `SimClock`. Its wall time is computed as follows:

    wall = start + step + (1 + drift) * virtual seconds since the clock was made

`monotonic` is Trio's virtual time, the same on every machine, because Trio's deadlines know only
one. Wall clocks differ between machines, as when an operator sets one or NTP steps it.
"""

from typing import Final, final

import trio

START_MS: Final = 1_700_000_000_000  # November 2023: a plausible date in records of simulated runs


@final
class SimClock:
    """The Clock of a simulated machine. With a `drift` of 0.0001 it gains 0.1 ms a second."""

    def __init__(self, start_ms: int = START_MS, drift: float = 0.0) -> None:
        self._base_ms = float(start_ms)
        self._since = trio.current_time()
        self._drift = drift

    def wall_ms(self) -> int:
        return int(self._base_ms + (trio.current_time() - self._since) * (1 + self._drift) * 1000)

    def monotonic(self) -> float:
        return trio.current_time()

    def step(self, milliseconds: int) -> None:
        """Set the wall clock forward, or back if negative."""
        self._base_ms += milliseconds

    def drift(self, rate: float) -> None:
        """Let the wall clock gain `rate` seconds a second from now on; lose them if negative."""
        now = trio.current_time()
        self._base_ms += (now - self._since) * (1 + self._drift) * 1000
        self._since = now
        self._drift = rate


@final
class ManualClock:
    """A Clock for tests without an event loop: time passes only by `advance` and `step`."""

    def __init__(self, start_ms: int = START_MS) -> None:
        self._wall_ms = start_ms
        self._monotonic = 0.0

    def wall_ms(self) -> int:
        return self._wall_ms

    def monotonic(self) -> float:
        return self._monotonic

    def advance(self, seconds: float) -> None:
        self._monotonic += seconds
        self._wall_ms += round(seconds * 1000)

    def step(self, milliseconds: int) -> None:
        self._wall_ms += milliseconds
