"""Holds what `bench capacity` has measured in one step, and chooses the next rate. No I/O.

`bench capacity` searches for the highest rate of sends that a master and its slave carry with a p99
of at most `p99_ms_max`. run.py holds each rate for a few seconds, and then calls
`choose_next_rate`. The rate doubles until a step fails. Then the search bisects between the highest
rate that passed and the lowest that failed. A failed rate gets a second try unless its sends piled
up, because one hiccup of a host must not decide the result.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

FIRST_RATE: Final = 250
RATE_MIN: Final = 30
P99_MS_MAX: Final = 2_000  # The highest latency limit that may be asked for.
RESOLUTION: Final = 1.12  # The search ends once the failed rate is within 12 % of the passed.
BEHIND_S_MAX: Final = 1.0  # A slave or consumer may lag by this many seconds of messages.
PLANNED_SHARE: Final = 0.7  # The rest is left for peaks and for consumers that catch up.


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaFigures:
    """What a replica reported of one step. Times are p99s, estimated from its histograms."""

    cpu_ratio: float = 0.0  # 1.0 is a whole core.
    loop_lag_ms: float = 0.0
    flush_ms: float = 0.0
    replication_wait_ms: float = 0.0  # Includes the master's own flush.
    refused_for_disk: int = 0  # Sends that it refused because its disk was too slow.
    slave_behind: int = 0  # Messages that the slave lacked at the end.


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyFigures:
    """What a proxy reported of one step."""

    workers: int
    cpu_s: float  # Of all workers together.
    busiest_cpu_ratio: float  # Of one worker; 1 for a whole core.
    loop_lag_ms: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadFigures:
    """What the load generator saw of one step. A latency counts from when its send was due."""

    rate: int
    elapsed_s: float = 0.0
    acknowledged: int = 0
    failed: int = 0
    unread: int = 0  # Acknowledged messages that the consumer had not read at the end.
    was_cut_short: bool = False  # Too many sends were waiting for their responses.
    p50_ms: float = 0.0
    p99_ms: float = 0.0
    generator_lag_ms: float = 0.0  # The p99 of how late the generator's own event loop ran.
    generator_cpu_ratio: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadStep:
    """One rate, as the load generator and the replicas saw it."""

    load: LoadFigures
    master: ReplicaFigures
    slave: ReplicaFigures | None = None
    proxy: ProxyFigures | None = None  # Only for a load through a proxy.
    saturation: float = 0.0  # The master's own measure of its load; 1 at its limit.
    waits_for_flush: bool = True  # The master has SYNC_FLUSH.

    @property
    def is_slave_behind(self) -> bool:
        return self.master.slave_behind > self.load.rate * BEHIND_S_MAX

    def describe_failure(self, p99_ms_max: float) -> str:
        """Return why this rate is too high, or "" if it is not."""
        load = self.load
        if load.p99_ms > p99_ms_max:
            return f"the p99 was {load.p99_ms:,.0f} ms"
        if load.failed:
            return f"{load.failed:,} {'calls' if self.proxy else 'sends'} failed"
        if load.was_cut_short:
            return "sends piled up"
        if self.is_slave_behind:
            return f"the slave fell {self.master.slave_behind:,} messages behind"
        if load.unread > load.rate * BEHIND_S_MAX:
            return f"the consumer fell {load.unread:,} messages behind"
        return ""


def find_bounds(steps: Sequence[LoadStep], p99_ms_max: float) -> tuple[int, LoadStep | None]:
    """Return the highest rate that passed, or 0, and the last step of the next rate that failed."""
    passed = (step.load.rate for step in steps if not step.describe_failure(p99_ms_max))
    highest = max(passed, default=0)
    above = [step for step in reversed(steps) if step.load.rate > highest]
    return highest, min(above, key=lambda step: step.load.rate, default=None)


def choose_next_rate(steps: Sequence[LoadStep], p99_ms_max: float) -> int | None:
    """Return the rate of the next step, or None if the search is over.

    - No rate above the highest that passed has failed: double it, or begin with `FIRST_RATE`.
    - The lowest such rate has failed only once, and its sends did not pile up: try it again.
    - No rate has passed: halve the lowest, and give up below `RATE_MIN`.
    - Otherwise try the geometric mean of the two, until they are within `RESOLUTION`.
    """
    highest, failed = find_bounds(steps, p99_ms_max)
    if failed is None:
        return 2 * highest or FIRST_RATE
    lowest = failed.load.rate
    tries = sum(step.load.rate == lowest for step in steps)
    if tries == 1 and not failed.load.was_cut_short:
        return lowest
    if not highest:
        return lowest // 2 if lowest // 2 >= RATE_MIN else None
    return round(math.sqrt(highest * lowest)) if lowest > highest * RESOLUTION else None


def compute_planned_rate(capacity: int) -> int:
    """Return the rate to plan with, rounded down to two digits."""
    rate = round(capacity * PLANNED_SHARE)
    unit = 10 ** max(len(str(rate)) - 2, 0)
    return int(rate // unit * unit)
