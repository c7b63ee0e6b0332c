"""T13: a master replaces a lost slave with a learner that is ready, and else degrades."""

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from broker_trio.broker.failover import rules
from broker_trio.broker.failover.fitness import Rival
from broker_trio.broker.failover.rules import FailoverSettings, Learner
from broker_trio.broker.pair.stream.followers import CAUGHT_UP_BYTES
from broker_trio.model.pair import DiskStatus, FailoverStatus, Fitness, MemberStatus, ReplicaSet
from tests.unit.broker.failover.situations import ALONE, MASTER, A, B, check, peer, state

THIRD = MemberStatus(
    broker_name="p",
    replica_id=3,
    peer="one",
    replica_set=ReplicaSet({"one": 1, "two": 2}),
    failover=FailoverStatus(),
)
READY = MASTER._replace(learners=(Learner(THIRD, keeps_up=True),))
ATTACHING = MASTER._replace(learners=(Learner(THIRD),), epoch_s=0.0)
FULL = DiskStatus(headroom=-1.0, send_headroom=-1.0, is_exhausted=True)


def next_action(situation):
    intent = rules.choose_action(situation)
    return "" if intent.obstacle else intent.kind


@pytest.mark.parametrize(
    "facts",
    [
        {},
        {"send_waits": False},
        {"settings": FailoverSettings(may_degrade=False)},
        {"slave_silent_s": 0.0, "slave_left": "slave_gone"},
        {"slave_silent_s": 0.0, "is_slave_stopping": True},
    ],
)
def test_a_ready_learner_replaces_a_lost_slave(facts):
    assert next_action(READY._replace(**facts)) == "replace"


@pytest.mark.parametrize(
    "facts",
    [
        {"slave_silent_s": 1.9},
        {"is_confirmed": False},
        {"paused_s": 1.0},
        {"is_changing": True},
        {"rivals": (Rival(Fitness.UNKNOWN, able_s=5.0),)},
        {"rivals": (Rival(able_s=70.0),), "network": Fitness.UNREACHED, "send_waits": False},
        {"state": state(A, ALONE)},
        {"state": state(A, replace(ALONE, min=2))},
    ],
)
def test_a_master_with_a_ready_learner_neither_replaces_without_cause_nor_degrades(facts):
    assert next_action(READY._replace(**facts)) == ""


@pytest.mark.parametrize(
    ("learner", "obstacle"),
    [
        (Learner(THIRD), "replica 3 has not caught up"),
        (Learner(THIRD, True, probation_s=7.0), "must keep up for 7 s more"),
        (Learner(replace(THIRD, failover=FailoverStatus(stopping=True)), True), "is stopping"),
        (Learner(replace(THIRD, failover=FailoverStatus(disk_ms=2_000)), True), "disk hangs"),
        (Learner(replace(THIRD, disk=FULL), True), "disk is full"),
        (Learner(replace(THIRD, failover=None), True), 'takeover = "auto"'),
        (Learner(replace(THIRD, replica_set=UNSET), True), "needs replication.others"),
        (None, "none responds"),
    ],
)
def test_an_unfit_learner_is_named_and_does_not_delay_a_degrade(learner, obstacle):
    situation = MASTER._replace(learners=(learner,) if learner else ())
    check(obstacle, rules.against_learners(situation))
    assert next_action(situation) == "degrade"


def test_a_former_member_that_knows_no_third_replica_may_step_in():
    former = replace(THIRD, replica_id=2, replica_set=UNSET)
    situation = MASTER._replace(learners=(Learner(former, keeps_up=True),))
    assert (next_action(situation), rules.against_learners(situation)) == ("replace", "")


def test_a_new_master_waits_briefly_for_a_learner_that_lacks_little():
    assert next_action(ATTACHING._replace(log_end=CAUGHT_UP_BYTES)) == ""
    assert next_action(ATTACHING._replace(log_end=CAUGHT_UP_BYTES + 1)) == "degrade"
    assert next_action(ATTACHING._replace(epoch_s=rules.ATTACH_S)) == "degrade"


ABLE_LEARNER = Learner(replace(THIRD, failover=FailoverStatus(could_serve=True)), keeps_up=True)
CUT_SLAVE = MASTER._replace(
    slave_silent_s=0.0,
    send_waits=False,
    peer=peer(state(B)),
    rivals=(Rival(Fitness.UNHEARD),),
    learners=(Learner(THIRD, keeps_up=True), ABLE_LEARNER),
)


@pytest.mark.parametrize("has_status", [True, False])
@pytest.mark.parametrize("verdict", Fitness)
def test_a_learner_is_better_only_than_a_slave_that_cannot_serve(verdict, has_status):
    """A member that is not in sync is about to be, or else its silence has it replaced."""
    situation = CUT_SLAVE._replace(
        rivals=(Rival(verdict),), peer=CUT_SLAVE.peer if has_status else None
    )
    spared = {Fitness.ABLE, Fitness.STALE, *([Fitness.UNKNOWN] if has_status else [])}
    assert rules.has_better_learner(situation) == (verdict not in spared)


@pytest.mark.parametrize(
    "facts",
    [
        {"learners": READY.learners},
        {"learners": (ABLE_LEARNER._replace(keeps_up=False),)},
        {"learners": (ABLE_LEARNER._replace(probation_s=1.0),)},
        {"is_confirmed": False},
        {"leads": False},
    ],
)
def test_a_learner_is_not_better_without_evidence(facts):
    assert not rules.has_better_learner(CUT_SLAVE._replace(**facts))


@pytest.mark.parametrize(
    ("facts", "action"),
    [
        ({"better_learner_s": 2.9}, ""),
        ({"better_learner_s": 3.0}, "replace"),
        ({"better_learner_s": 11.9, "swaps": 2}, ""),
        ({"better_learner_s": 12.0, "swaps": 2}, "replace"),
        ({"better_learner_s": 3.0, "paused_s": 1.0}, ""),
        ({"is_stopping": True, "swaps": 2}, "replace"),
        ({"is_stopping": True, "rivals": (Rival(Fitness.ABLE),)}, ""),
    ],
)
def test_a_swap_waits_twice_as_long_each_time_unless_the_master_stops(facts, action):
    assert next_action(CUT_SLAVE._replace(**facts)) == action


@pytest.mark.parametrize(
    ("facts", "verdict"),
    [
        ({}, Fitness.ABLE),
        ({"network": Fitness.UNKNOWN}, Fitness.UNKNOWN),
        ({"state": replace(state(B, ALONE), fenced=True)}, Fitness.FENCED),
        ({"disk": FULL}, Fitness.NO_DISK),
    ],
)
def test_being_out_of_sync_hides_no_other_obstacle_of_a_learner(facts, verdict):
    learner = MASTER._replace(leads=False, state=state(B, ALONE), network=Fitness.ABLE)
    assert rules.judge_fitness(learner._replace(**facts)) is Fitness.STALE
    assert rules.judge_fitness_in_sync(learner._replace(**facts)) is verdict
