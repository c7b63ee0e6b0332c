"""Prepares the data of a drill's plot: sends by time and outcome, and the states of the pair.

`series_of` is called after the drill, for the HTML report. The drill's time is cut into buckets of
equal width, and times are seconds since the fault. The inputs are the samples and the test client's
sends (`Evidence`). plot.py draws the resulting `Series`.

In `Evidence`, an outcome's `how` is "ok" for an acknowledged send. The *overload flood* is the
extra load of the drill `overload`, and the *test reader* makes test reads of the drill's topic.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from broker_trio.ops.drill.modes import drill_of
from broker_trio.ops.drill.records import READER, SILENT, Alert, DrillRun, FloodSample, StatusSample
from broker_trio.ops.drill.wording import replica_text
from broker_trio.ops.ledger.evidence import Evidence

BUCKETS_MAX: Final = 240
# possible widths of a bucket, in seconds
WIDTHS: Final = (0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0)
CAUSES_MAX: Final = 4  # the others are drawn together
ALERTS_MAX: Final = 12
ALERT: Final = "alert"  # `who` in bands of alerts, whose state is the alert's name
FORGOT: Final = "lost its data"  # this and the next are states of a nameserver
NO_MASTER: Final = "knows no master"


@dataclass(slots=True)
class Band:
    """The state of a replica, nameserver, reader or alert, from when to when.

    Times are seconds since the fault.
    """

    who: str
    title: str
    spans: list[tuple[float, float, str]] = field(default_factory=list)  # from, to, state
    colour: str = "other"  # for states that have no colour of their own


@dataclass(slots=True)
class Series:
    """All data of the plot. Lists of rates have one value a bucket, per second."""

    begin_s: float
    end_s: float
    width_s: float
    acknowledged: list[float]
    failed: dict[str, list[float]]  # by cause, the most frequent first
    latency_ms: list[float | None]  # the worst of the bucket
    lag: list[tuple[float, int]]  # bytes that the slave lacks
    bands: list[Band]
    flood: dict[str, list[float]] = field(default_factory=dict)  # stored and refused sends
    written: list[float] = field(default_factory=list)  # bytes, of a flood without samples


def series_of(
    run: DrillRun, samples: Sequence[StatusSample], evidence: Evidence, fault_ms: int,
    alerts: Sequence[Alert] = (), flood: Sequence[FloodSample] = (),
) -> Series:  # fmt: skip
    """Cut the drill into buckets."""
    times = [sample.at_ms for sample in samples]
    for writer in evidence.writers.values():
        times += [writer.heading.wall_ms, writer.wall_ms(writer.ends_at())]
    fault_s = fault_ms / 1_000
    begin = min(times, default=fault_ms) / 1_000 - fault_s
    end = max(times, default=fault_ms) / 1_000 - fault_s
    end = max(end, begin + 1.0)
    width = next((w for w in WIDTHS if (end - begin) / w <= BUCKETS_MAX), WIDTHS[-1])
    count = int((end - begin) / width) + 1
    made = Series(begin, end, width, [0.0] * count, {}, [None] * count, [], [])
    _fill_sends(made, evidence, fault_ms)
    made.lag = lag_of(run, samples, fault_ms)
    made.bands = bands_of(run, samples, fault_ms) + fired(alerts, fault_ms, end)
    if flood:
        made.flood = {
            "stored": _compute_rates(made, [(one.at_ms, one.stored) for one in flood], fault_ms),
            "refused": _compute_rates(made, [(one.at_ms, one.refused) for one in flood], fault_ms),
        }
    elif drill_of(run).floods:  # In records before 0.12.0, only the commit log shows the load.
        ends = [(s.at_ms, s.end) for s in samples if s.who == run.master and s.state != SILENT]
        made.written = _compute_rates(made, ends, fault_ms)
    return made


def _compute_rates(series: Series, totals: Sequence[tuple[int, int]], fault_ms: int) -> list[float]:
    """Spread the growth of a counter between two of its readings evenly over their buckets."""
    rates = [0.0] * len(series.acknowledged)
    positions = [
        (((at_ms - fault_ms) / 1_000 - series.begin_s) / series.width_s, total)
        for at_ms, total in totals
    ]
    for (begin, before), (end, after) in pairwise(positions):
        if end <= begin or after <= before:
            continue
        for bucket in range(max(int(begin), 0), min(int(end) + 1, len(rates))):
            share = (min(end, bucket + 1) - max(begin, bucket)) / (end - begin)
            rates[bucket] += share * (after - before) / series.width_s
    return rates


def _fill_sends(made: Series, evidence: Evidence, fault_ms: int) -> None:
    causes: Counter[str] = Counter()
    failures = []
    for writer in evidence.writers.values():
        for n, outcome in writer.outcomes.items():
            at = (writer.wall_ms(outcome.t) - fault_ms) / 1_000
            bucket = min(
                max(int((at - made.begin_s) / made.width_s), 0), len(made.acknowledged) - 1
            )
            if outcome.how != "ok":
                cause = outcome.cause or outcome.how
                causes[cause] += 1
                failures.append((bucket, cause))
                continue
            made.acknowledged[bucket] += 1 / made.width_s
            took = (outcome.t - writer.attempts[n].t) * 1_000 if n in writer.attempts else 0.0
            made.latency_ms[bucket] = max(made.latency_ms[bucket] or 0.0, took)
    shown = [cause for cause, _ in causes.most_common(CAUSES_MAX)]
    for bucket, cause in failures:
        name = cause if cause in shown else "others"
        rates = made.failed.setdefault(name, [0.0] * len(made.acknowledged))
        rates[bucket] += 1 / made.width_s
    order = [*shown, "others"]
    made.failed = {name: made.failed[name] for name in order if name in made.failed}


def lag_of(
    run: DrillRun, samples: Sequence[StatusSample], fault_ms: int
) -> list[tuple[float, int]]:
    """How many bytes the shorter log lacks, by the last sample of each replica."""
    ends: dict[str, int] = {}
    found = []
    for sample in samples:
        if sample.who not in run.replicas or sample.state == SILENT:
            continue
        ends[sample.who] = sample.end
        if len(ends) == len(run.replicas) > 1:
            behind = max(ends.values()) - min(ends.values())
            found.append(((sample.at_ms - fault_ms) / 1_000, behind))
    return found


def bands_of(run: DrillRun, samples: Sequence[StatusSample], fault_ms: int) -> list[Band]:
    """The states of replicas, nameservers and the reader over time."""
    bands = {who: Band(who, replica_text(who, run)) for who in sorted(run.replicas)}
    bands |= {who: Band(who, f"nameserver {who}", colour="shows") for who in run.nameservers}
    bands[READER] = Band(READER, "test reads")
    for sample in samples:
        band = bands.get(sample.who)
        if band is None:
            continue
        at = (sample.at_ms - fault_ms) / 1_000
        state = sample.state
        # A nameserver that responds is drawn by the master that it shows, unless it lost its data.
        if sample.who in run.nameservers and state != SILENT:
            state = FORGOT if sample.forgot else shown_by(run, sample.shows)
        # Each sample extends the last span up to its own time. A change of state opens another.
        if band.spans:
            first, _, last = band.spans[-1]
            band.spans[-1] = (first, at, last)
            if last == state:
                continue
        band.spans.append((at, at, state))
    return [band for band in bands.values() if band.spans]


def fired(alerts: Sequence[Alert], fault_ms: int, end: float) -> list[Band]:
    """Alerts by name, in the order of their beginnings; one that did not end lasts to the end."""
    bands: dict[str, Band] = {}
    for alert in alerts:
        band = bands.setdefault(alert.name, Band(ALERT, "alert", colour="bad"))
        at = (alert.at_ms - fault_ms) / 1_000
        if alert.firing:
            band.spans.append((at, end, alert.name))
        elif band.spans:
            band.spans[-1] = (band.spans[-1][0], at, alert.name)
    return list(bands.values())[:ALERTS_MAX]


def shown_by(run: DrillRun, address: str) -> str:
    """The name of a master, by the address that a nameserver shows."""
    if not address:
        return NO_MASTER
    named = next((who for who, known in run.replicas.items() if known == address), address)
    return f"sends clients to {named}"
