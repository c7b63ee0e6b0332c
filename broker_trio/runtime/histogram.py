"""Counts values in a histogram with fixed bounds, at the cost of one bisect and two additions.

    bounds   .001   .005   .025          upper bounds, inclusive, rising
    counts  [  3  |   9  |   2  |  1 ]   the last one counts the values above every bound

The counts are not cumulative; `metrics/` adds them up when it is scraped.
"""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

PUT_SECONDS: Final = (
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 3.0, 4.0, 5.0, 10.0
)  # fmt: skip
"""Bounds of all `brokertrio_` durations. From 10 ms on they include those of RocketMQ's classes of
put times, for dashboards that use these."""

RPC_MILLISECONDS: Final = (1.0, 3.0, 5.0, 7.0, 10.0, 100.0, 1000.0, 2000.0, 3000.0)
"""Bounds of `rocketmq_rpc_latency_milliseconds`, as RocketMQ 5.3 has them."""

CREATE_MILLISECONDS: Final = (10.0, 100.0, 1000.0, 3000.0, 5000.0)
"""Bounds of the time to create topics and groups, as RocketMQ 5.3 has them."""

MESSAGE_BYTES: Final = (1024.0, 4096.0, 524288.0, 1048576.0, 2097152.0, 4194304.0)
"""Bounds of `rocketmq_message_size`, as RocketMQ 5.3 has them."""


class Histogram:
    """Counts of values by size, their number and their sum."""

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        assert bounds, "a histogram needs a bound"
        assert all(low < high for low, high in pairwise(bounds))
        self.bounds = tuple(bounds)
        self.counts = [0] * (len(self.bounds) + 1)
        self.total = 0.0

    @property
    def count(self) -> int:
        return sum(self.counts)

    def observe(self, value: float) -> None:
        """Count one value; a value equal to a bound belongs to that bound."""
        self.counts[bisect_left(self.bounds, value)] += 1
        self.total += value

    def observe_many(self, value: float, count: int) -> None:
        """Count a value `count` times, for messages of a batch, which waited together."""
        self.counts[bisect_left(self.bounds, value)] += count
        self.total += value * count

    def cumulative(self) -> list[int]:
        """The number of values up to each bound, and at last the number of all values."""
        running = 0
        result = []
        for count in self.counts:
            running += count
            result.append(running)
        return result

    def quantile(self, share: float) -> float:
        """The bound up to which `share` (0 to 1) of the values lie; 0.0 without values.

        It is as coarse as the bounds, which is enough for runtime info and live views. Values above
        the last bound count as equal to it.
        """
        assert 0.0 <= share <= 1.0
        wanted = share * self.count
        for bound, running in zip(self.bounds, self.cumulative(), strict=False):
            if running and running >= wanted:
                return bound
        return self.bounds[-1] if self.count else 0.0
