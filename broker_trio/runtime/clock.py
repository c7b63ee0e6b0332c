"""The Clock of a running process: wall time for people and records, monotonic time for durations.

Wall time follows the host's clock, steps included. Deadlines, ages and leases use `monotonic`,
which is Trio's own scale, so that a value of it can be a cancel scope's deadline.
"""

from typing import final

import trio

from broker_trio.runtime import ambient


@final
class RealClock:
    """The Clock of a running process. Both methods cost well under a microsecond."""

    wall_ms = staticmethod(ambient.wall_ms)
    monotonic = staticmethod(trio.current_time)
