"""Describes one metric family: its name, type, labels and the servers that expose it.

catalogue.py and modules such as families_pair.py declare each family with a call of `counter`,
`gauge` or `histogram`, and group them with `table`.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final


class MetricKind(StrEnum):
    """The type as Prometheus spells it."""

    COUNTER = "counter"
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


class FamilyStatus(StrEnum):
    """Whether a server exposes the family.

    LATER: its feature is not built. Dashboards and their lint know the name, but it is never
    exposed, so that no panel shows a flat zero for something that does not exist.
    """

    NOW = "now"
    LATER = "later"


IDENTITY: Final = ("cluster", "node_type", "node_id")
"""The *identity labels*, which say which server a series comes from.

Some families have none, such as Prometheus's standard `process_*` and `python_gc_*`.
"""

# A family's `roles` are the kinds of process that expose it.
BROKER: Final = frozenset({"broker"})
NAMESERVER: Final = frozenset({"nameserver"})
PROXY: Final = frozenset({"proxy"})
BOTH: Final = BROKER | NAMESERVER
SERVERS: Final = BOTH | PROXY
CANARY: Final = frozenset({"canary"})  # a process that probes the cluster as a client would
DRILL: Final = frozenset({"drill"})  # a run that causes a fault on purpose, and measures recovery
WORKER: Final = frozenset({"worker"})  # `broker-trio worker`, which runs a user's message handlers
HOST: Final = frozenset({"host"})  # jobs on a host, such as backups, through the node exporter


@dataclass(frozen=True, slots=True)
class Family:
    """One metric family.

    Each series has the `identity` labels, and then the family's own `labels`. Code that reports a
    sample gives the values of `labels` in this order.

    `name` is the name that people type into a query, with `_total`; the samples of a histogram add
    `_bucket`, `_sum` and `_count`.

    `known` are label values that are exposed as 0 from the start, so that `rate()` sees the first
    event. A counter or histogram without labels starts at 0 too; a gauge does not, because its 0
    would claim a measurement.
    """

    name: str
    kind: MetricKind
    help: str
    labels: tuple[str, ...] = ()
    roles: frozenset[str] = BROKER
    status: FamilyStatus = FamilyStatus.NOW
    buckets: tuple[float, ...] = ()
    known: tuple[tuple[str, ...], ...] = ()
    identity: tuple[str, ...] = IDENTITY

    def __post_init__(self) -> None:
        assert (self.kind is MetricKind.HISTOGRAM) == bool(self.buckets), self.name
        assert (self.kind is MetricKind.COUNTER) == self.name.endswith("_total"), self.name
        assert not set(self.labels) & set(self.identity), self.name
        assert all(len(values) == len(self.labels) for values in self.known), self.name

    @property
    def label_names(self) -> tuple[str, ...]:
        """All label names of the family's samples, except a histogram's `le`."""
        return (*self.identity, *self.labels)

    @property
    def zeros(self) -> tuple[tuple[str, ...], ...]:
        """Label values to expose even before their first event."""
        if self.known or self.labels or self.kind is MetricKind.GAUGE:
            return self.known
        return ((),)  # one series, which has no label values


def counter(name: str, text: str, labels: str = "", known: str | Iterable[str] = "") -> Family:
    """Declare a counter.

    `labels` and `known` are separated by spaces. With `labels="method code"`,
    `known="get/200 get/404"` exposes these two series as 0 from the start.
    """
    return _family(MetricKind.COUNTER, name, text, labels, known)


def gauge(name: str, text: str, labels: str = "", known: str | Iterable[str] = "") -> Family:
    """Declare a gauge. The arguments are those of `counter`."""
    return _family(MetricKind.GAUGE, name, text, labels, known)


def histogram(
    name: str, text: str, labels: str = "", known: str = "", *, buckets: tuple[float, ...]
) -> Family:
    """A histogram; `buckets` are its upper bounds."""
    return _family(MetricKind.HISTOGRAM, name, text, labels, known, buckets)


def _family(
    kind: MetricKind,
    name: str,
    text: str,
    labels: str,
    known: str | Iterable[str],
    buckets: tuple[float, ...] = (),
) -> Family:
    words = known.split() if isinstance(known, str) else known
    values = tuple(tuple(word.split("/")) for word in words)
    return Family(name, kind, text, tuple(labels.split()), buckets=buckets, known=values)


def table(
    *rows: Family,
    roles: frozenset[str] = BROKER,
    status: FamilyStatus = FamilyStatus.NOW,
    identity: tuple[str, ...] = IDENTITY,
) -> tuple[Family, ...]:
    """Families that have their servers, status and identity labels in common."""
    return tuple(replace(row, roles=roles, status=status, identity=identity) for row in rows)
