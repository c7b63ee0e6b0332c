"""Drills on a pair with a third replica: which may run, their steps, and their verdicts."""

import pytest
from msgspec.structs import replace

from broker_trio.model.pair import FailoverStatus, MemberStatus, PairState, ReplicaSet
from broker_trio.ops.drill.catalogue import BY_NAME, DRILLS
from broker_trio.ops.drill.modes import drill_of, successor_of
from broker_trio.ops.drill.records import DrillMark, DrillRun, StatusSample
from broker_trio.ops.drill.safety_checks import LEARNER, StateBefore, refused_by, safety_checks_of
from broker_trio.ops.drill.timeline import epochs_overlap
from tests.unit.ops.drill.drills import ADDRESSES, ONE, RATE, TWO, Made, run_of, status_of
from tests.unit.ops.ledger.ledgers import wall

THREE = "broker-a/3"
ADDRESS = "127.0.0.1:10931"
SECOND_FAULT_S = 26
FOR_PAIRS = {"cut_pair", "slave_behind", "wrong_key"}


def run_of_three(name: str, *, may_degrade: bool = True) -> DrillRun:
    replicas = ADDRESSES | {THREE: ADDRESS}
    return run_of(
        name, failover_mode="auto", may_degrade=may_degrade, learner=THREE, replicas=replicas
    )


def statuses(**of_master: object) -> dict[str, MemberStatus]:
    known = ReplicaSet({ADDRESSES[TWO]: 2, ADDRESS: 3})
    master = replace(
        status_of(1, "owner"), mode="sync", failover=FailoverStatus(), replica_set=known
    )
    slave = status_of(2, "slave")
    learner = replace(slave, replica_id=3, address=ADDRESS, state=PairState.LEARNER)
    return {ONE: replace(master, **of_master), TWO: slave, THREE: learner}


@pytest.mark.parametrize(
    ("replicas", "refused"),
    [
        (statuses(), FOR_PAIRS),
        (statuses(mode="async"), {"kill_two_masters"}),
        (statuses(failover=None), {"kill_two_masters"}),
        ({ONE: status_of(1, "owner"), TWO: status_of(2, "slave")}, {"kill_two_masters"}),
    ],
)
def test_a_drill_that_does_not_suit_the_replicas_is_refused_by_name(
    replicas: dict[str, MemberStatus], refused: set[str]
) -> None:
    seen = StateBefore("c1", replicas, {})
    facts = {
        drill.name: check.fact
        for drill in DRILLS
        for check in refused_by(safety_checks_of(drill, seen, "c1"))
        if check.name == LEARNER
    }
    assert facts.keys() == refused
    assert all(fact.startswith(name) for name, fact in facts.items())


def test_a_rolling_restart_begins_with_the_learner_and_ends_with_it_as_the_master() -> None:
    run = run_of_three("rolling_restart")
    drill = drill_of(run)
    assert [step.whom for step in drill.faults] == ["learner", "slave", "master"]
    assert successor_of(drill, run) == THREE
    assert successor_of(BY_NAME["kill_master"], run) == TWO


def test_alone_refuse_stops_sends_only_after_the_second_loss() -> None:
    first = drill_of(run_of_three("kill_master", may_degrade=False))
    second = drill_of(run_of_three("kill_two_masters", may_degrade=False))
    assert (first.rto_max_s, first.after_heal_max_s) == (15, None)
    assert (second.gap_max_s, second.after_heal_max_s) == (None, 60)


@pytest.mark.parametrize(
    ("name", "at_s", "durability", "ok"),
    [
        ("kill_two_masters", SECOND_FAULT_S - 1, "disk", False),
        ("kill_two_masters", SECOND_FAULT_S - 1, "replicated", True),
        ("kill_two_masters", SECOND_FAULT_S + 1, "disk", True),
        ("rolling_restart", SECOND_FAULT_S + 1, "memory", False),
    ],
)
def test_a_receipt_of_one_copy_fails_the_drill_while_two_replicas_are_left(
    *, name: str, at_s: int, durability: str, ok: bool
) -> None:
    made = Made(run_of_three(name), durabilities={at_s * RATE: durability})
    made.marks.append(DrillMark(at_ms=wall(SECOND_FAULT_S), name="fault"))
    assert [one.ok for one in made.outcome().checks if one.name == "two copies"] == [ok]


def test_the_third_stores_epochs_are_compared_too() -> None:
    starts = {ONE: 500, TWO: 500, THREE: 400}
    samples = [
        StatusSample(at_ms=1, who=who, state="slave", end=900, epochs=[(1, 0), (3, start)])
        for who, start in starts.items()
    ]
    run = run_of_three("kill_master")
    assert epochs_overlap(run, samples[:2]) == ""
    assert epochs_overlap(run, samples) == "epochs 3 begin at different offsets in the two stores"
