"""Turns two metrics pages of a server, from before and after a step, into that step's figures.

`bench capacity` searches for the highest rate of sends that a cluster carries. run.py reads the
Prometheus pages of the replicas or the proxy around each step. The differences (CPU time, event
loop lag, waits for the disk and the slave) let verdict.py name the bottleneck.
"""

import math
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from prometheus_client.parser import text_string_to_metric_families

from broker_trio.metrics.families_proxy import WORKER_CPU
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.ops.capacity.steps import ProxyFigures, ReplicaFigures

CPU: Final = "process_cpu_seconds_total"
LOOP_LAG: Final = "brokertrio_event_loop_lag_seconds_bucket"
FLUSH: Final = "brokertrio_store_flush_duration_seconds_bucket"
REPLICATION_WAIT: Final = "brokertrio_replication_wait_seconds_bucket"
REFUSED: Final = "brokertrio_store_refused_total"
QUOTA: Final = "brokertrio_quota_refused_total"
SLAVE_BEHIND: Final = "brokertrio_replication_lag_messages"
# The metrics that are read, each with the label that tells its series apart, or "" for none.
LABEL_OF: Final = {
    CPU: "",
    WORKER_CPU: "worker",
    LOOP_LAG: "le",
    FLUSH: "le",
    REPLICATION_WAIT: "le",
    REFUSED: "reason",
    QUOTA: "name",
    SLAVE_BEHIND: "replica",
}
NEEDED_LINE: Final = re.compile(rf"(?P<name>{'|'.join(LABEL_OF)})\b")
TAIL_SHARE: Final = 0.01  # The slowest 1 %, which gives the p99.


@dataclass(frozen=True, slots=True)
class MetricsReading:
    """The samples of one page, by name and by the value of their one label that matters here."""

    at_s: float
    samples: dict[str, dict[str, float]]


class WeightedBucket(NamedTuple):
    """A range of durations in seconds, and how much it counts."""

    low: float
    high: float
    weight: float


def read_page(page: str, at_s: float) -> MetricsReading:
    """Parse only the needed lines, since a page may have 50,000. Raises `RemoteProtocolError`."""
    samples: dict[str, dict[str, float]] = {name: {} for name in LABEL_OF}
    for line in page.split("\n"):
        if found := NEEDED_LINE.match(line):
            name = found["name"]
            try:
                label, value = _read_sample(line, LABEL_OF[name])
            except (ValueError, IndexError, OverflowError) as error:
                raise RemoteProtocolError(f"{line[:200]!r} is not a valid sample") from error
            samples[name][label] = value
    return MetricsReading(at_s, samples)


def _read_sample(line: str, label_name: str) -> tuple[str, float]:
    """Return the value of this label, and that of the sample."""
    (family,) = text_string_to_metric_families(line)
    (sample,) = family.samples
    label = sample.labels.get(label_name, "")
    if not math.isfinite(sample.value):
        raise ValueError("the value is not finite")
    if label_name == "le" and math.isnan(float(label)):
        raise ValueError("the bucket has no bound")
    return label, sample.value


def compare_readings(before: MetricsReading, after: MetricsReading) -> ReplicaFigures:
    """Return what a server did between two readings."""

    def growth(name: str) -> dict[str, float]:
        earlier = before.samples[name]
        return {key: value - earlier.get(key, 0.0) for key, value in after.samples[name].items()}

    def p99_ms(name: str) -> float:
        buckets = list_buckets(growth(name))
        return find_tail_ms(buckets, TAIL_SHARE * sum(bucket.weight for bucket in buckets))

    # One long flush among a thousand delays many sends, so flushes count by the time they took.
    elapsed_s = after.at_s - before.at_s
    flushes = [
        WeightedBucket(low, high, count * (low + high) / 2)
        for low, high, count in list_buckets(growth(FLUSH))
    ]
    return ReplicaFigures(
        cpu_ratio=round(growth(CPU).get("", 0.0) / elapsed_s, 2),
        loop_lag_ms=p99_ms(LOOP_LAG),
        flush_ms=find_tail_ms(flushes, TAIL_SHARE * elapsed_s),
        replication_wait_ms=p99_ms(REPLICATION_WAIT),
        refused_for_disk=int(growth(REFUSED).get("busy", 0)),
        slave_behind=int(max(after.samples[SLAVE_BEHIND].values(), default=0)),
    )


def compare_proxy_readings(
    before: MetricsReading, after: MetricsReading, load_s: float
) -> ProxyFigures:
    """Return a proxy's figures for a load that lasted `load_s` between the two readings."""
    later = after.samples[WORKER_CPU]
    used = [later.get(worker, at) - at for worker, at in before.samples[WORKER_CPU].items()]
    return ProxyFigures(
        workers=len(later),
        cpu_s=round(sum(used), 2),
        busiest_cpu_ratio=round(min(max(used) / load_s, 1.0), 2),
        loop_lag_ms=compare_readings(before, after).loop_lag_ms,
    )


def has_hit_quota(before: MetricsReading, after: MetricsReading, name: str) -> bool:
    """Return whether a quota of the topic or account with this name has refused a send."""
    return after.samples[QUOTA].get(name, 0) > before.samples[QUOTA].get(name, 0)


def list_buckets(cumulative: dict[str, float]) -> list[WeightedBucket]:
    """Convert cumulative buckets to separate counts. The +Inf bucket gets a width of 0."""
    buckets = []
    low = below = 0.0
    for high, count in sorted((float(bound), count) for bound, count in cumulative.items()):
        buckets.append(WeightedBucket(low, low if math.isinf(high) else high, count - below))
        low = high
        below = count
    return buckets


def find_tail_ms(buckets: Sequence[WeightedBucket], tail_weight: float) -> float:
    """Estimate the duration above which `tail_weight` lies; 0 if the total weight is less.

    For example, with 1 % of the total weight this is the p99.
    """
    for low, high, weight in reversed(buckets):
        if weight > 0 and weight >= tail_weight:
            return round(1_000 * (high - (high - low) * tail_weight / weight), 1)
        tail_weight -= weight
    return 0.0
