"""The drill `overload` passes only if it saw an overload, and nothing else."""

import pytest

from broker_trio.ops.drill.catalogue import FLOOD_BYTES_MAX
from broker_trio.ops.drill.page import page
from broker_trio.ops.drill.records import READ, READER, DrillMark, FloodSample, StatusSample
from broker_trio.ops.drill.report import markdown
from broker_trio.ops.drill.run.overload import choose_bytes_max
from broker_trio.ops.drill.series import series_of
from broker_trio.ops.drill.story import list_events
from broker_trio.ops.errors import Failure
from broker_trio.wire.bodies.facts import HostFacts
from tests.unit.ops.drill.drills import (
    END_S,
    FAULT_S,
    NAMESERVER,
    ONE,
    TWO,
    Made,
    changed,
    nameserver_at,
    one_at,
    run_of,
    two_at,
)
from tests.unit.ops.ledger.ledgers import wall

GIB = 1 << 30


def make_drill(*marked: str) -> Made:
    """A drill in which the pair stays as it is, with these marks of the flood."""
    replicas = [changed(sample, epochs=[(1, 0)]) for sample in (one_at(0), two_at(0))]
    steady = [*replicas, nameserver_at(0), StatusSample(at_ms=0, who=READER, state=READ)]
    samples = [changed(one, at_ms=wall(at)) for at in range(int(END_S)) for one in steady]
    made = Made(run=run_of("overload"), outage=(0, 0), samples=samples)
    made.marks = [mark for mark in made.marks if mark.name not in {"decided", "promoted"}]
    made.marks += [DrillMark(at_ms=wall(FAULT_S + 5), name=name, text="3") for name in marked]
    return made


@pytest.mark.parametrize(
    ("marked", "verdict"),
    [
        ("overloaded flooded", "pass"),
        ("not_overloaded flooded", "inconclusive"),
        ("not_flooded aborted", "inconclusive"),
        ("disturbed not_flooded aborted", "fail"),
        ("not_ready not_overloaded flooded", "fail"),
        ("stood_still not_ready overloaded flooded", "inconclusive"),
    ],
)
def test_verdict_follows_what_was_observed(marked, verdict):
    outcome = make_drill(*marked.split()).outcome()
    assert outcome.verdict == verdict, outcome.reasons


@pytest.mark.parametrize(
    ("sample", "reason"),
    [
        (changed(one_at(0), epoch=2), f"{ONE} on 127.0.0.1 went from epoch 1 to 2"),
        (changed(nameserver_at(0), shows=""), f"{NAMESERVER} lost the route"),
    ],
)
def test_change_after_the_end_of_the_flood_fails_the_drill(sample, reason):
    made = make_drill("overloaded", "flooded")
    made.samples.append(changed(sample, at_ms=wall(END_S)))
    outcome = made.outcome()
    assert outcome.verdict == "fail"
    assert reason in outcome.reasons[0]


def test_refused_send_of_the_ledger_fails_the_drill():
    made = make_drill("overloaded", "flooded")
    made.outage = (FAULT_S + 1, FAULT_S + 1.1)
    assert made.outcome().verdict == "fail"


def test_report_has_no_moment_of_a_failover_and_no_recovery():
    made = make_drill("overloaded", "flooded")
    outcome = made.outcome()
    assert [text for _, text in list_events(made.run, outcome)] == [
        f"Fault: flood the master {ONE} on 127.0.0.1 with messages for 20 s",
        "The fault was reverted",
        "Both replicas were seen in sync",
    ]
    assert "RTO" not in markdown(made.run, outcome, [])


def test_plot_shows_the_flood_at_its_rate():
    made = make_drill("overloaded", "flooded")
    flood = [
        FloodSample(at_ms=wall(FAULT_S + 0.1 + second), stored=5_000 * second, refused=70 * second)
        for second in range(9)
    ]
    series = series_of(made.run, made.samples, made.directory().evidence, wall(FAULT_S), (), flood)
    assert max(series.flood["stored"]) == pytest.approx(5_000)
    assert sum(series.flood["refused"]) * series.width_s == pytest.approx(560)
    text = page(made.run, make_drill("overloaded", "flooded").outcome(), series, [])
    assert "<title>5,000 stored at +4.00 s</title>" in text


def test_plot_of_an_earlier_releases_records_shows_the_growth_of_the_log():
    made = make_drill("overloaded", "flooded")
    made.samples = [changed(one, end=2_000 * (one.at_ms - wall(0))) for one in made.samples]
    series = series_of(made.run, made.samples, made.directory().evidence, wall(FAULT_S))
    text = page(made.run, make_drill("overloaded", "flooded").outcome(), series, [])
    assert "<title>2,000,000  at +4.00 s</title>" in text


def test_flood_never_makes_a_replica_delete_unread_messages():
    def disk(free_gib):
        return HostFacts(disk_total=100 * GIB, disk_free=free_gib * GIB, disk_limit_ratio=0.75)

    assert choose_bytes_max({ONE: disk(90), TWO: disk(90)}) == FLOOD_BYTES_MAX
    assert choose_bytes_max({ONE: disk(90), TWO: disk(26)}) == GIB // 2
    with pytest.raises(Failure, match=f"the disk of {TWO} has 0 B"):
        choose_bytes_max({ONE: disk(90), TWO: disk(20)})
