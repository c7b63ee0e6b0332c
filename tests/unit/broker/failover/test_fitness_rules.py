"""The rules T2 to T5 follow from who can serve: one change of a situation in each row."""

from math import inf

import pytest
from msgspec.structs import replace

from broker_trio.broker.failover import rules
from broker_trio.broker.failover.fitness import Rival
from broker_trio.broker.failover.rules import FailoverSettings
from broker_trio.model.pair import DiskStatus, Fitness, ProbeReport, Reach, Vitals
from tests.unit.broker.failover.situations import (
    ALONE,
    BOTH,
    HEARS,
    MASTER,
    MISSES,
    SLAVE,
    TAKEN,
    A,
    B,
    check,
    nameserver,
    peer,
    state,
)

ABLE = Rival(Fitness.ABLE, 0.0)
UNHEARD = Rival(Fitness.UNHEARD)
UNREACHED = Rival(Fitness.UNREACHED)
RESTARTING = Rival(Fitness.UNKNOWN, 59.9)
GONE = Rival(Fitness.UNKNOWN, 60.0)
REACHED = Reach(address="master:1", was_reached=True, probed_ms=0)
CONNECTS = replace(HEARS, probes=ProbeReport(master=REACHED, slave=REACHED))
LOST = replace(HEARS, probes=ProbeReport(master=replace(REACHED, failing_ms=0), slave=REACHED))
WORKING = replace(peer(state(A), Vitals()), address="peer:1")

AHEAD = SLAVE._replace(
    network=Fitness.ABLE,
    rivals=(UNREACHED,),
    ahead_s=5.0,
    nameservers=(HEARS, HEARS),
    peer=WORKING,
    master_lost_s=0.0,
)
BEHIND = MASTER._replace(
    network=Fitness.UNHEARD,
    is_confirmed=False,
    rivals=(ABLE,),
    behind_s=3.0,
    peer=peer(state(B)),
    is_slave_in_sync=True,
)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, Fitness.ABLE),
        ({"network": Fitness.UNKNOWN}, Fitness.UNKNOWN),
        ({"network": Fitness.UNHEARD, "disk_silent_s": 3.0}, Fitness.UNHEARD),
        ({"state": state("c" * 32)}, Fitness.STALE),
        ({"peer": peer(state(A, ALONE))}, Fitness.STALE),
        ({"nameservers": (replace(HEARS, record=ALONE),) * 2}, Fitness.STALE),
        ({"nameservers": (replace(HEARS, record=ALONE), HEARS)}, Fitness.ABLE),
        ({"state": replace(state(B), fenced=True)}, Fitness.FENCED),
        ({"disk_silent_s": 3.0}, Fitness.NO_DISK),
        ({"disk": DiskStatus(headroom=-0.1, send_headroom=0.0)}, Fitness.ABLE),
        ({"disk": DiskStatus(headroom=-0.1, send_headroom=-0.01)}, Fitness.NO_DISK),
        ({"disk": DiskStatus(headroom=1, send_headroom=1, is_exhausted=True)}, Fitness.NO_DISK),
    ],
)
def test_replica_can_serve_only_with_all_messages_a_disk_and_the_network(change, expected):
    assert rules.judge_fitness(AHEAD._replace(**change)) is expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, True),
        ({"rivals": (UNHEARD, UNREACHED)}, True),
        ({"rivals": (UNHEARD, ABLE)}, False),
        ({"rivals": ()}, False),
        ({"network": Fitness.UNREACHED}, False),
        ({"disk_silent_s": 3.0}, False),
        ({"rivals": (ABLE,), "nameservers": (LOST, LOST)}, False),
        ({"rivals": (Rival(),), "nameservers": (LOST, MISSES)}, False),
    ],
)
def test_slave_is_ahead_only_if_it_can_serve_and_no_rival_can(change, expected):
    assert rules.is_ahead(AHEAD._replace(**change)) is expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, True),
        ({"rivals": (UNHEARD, ABLE)}, True),
        ({"rivals": (UNREACHED,)}, False),
        ({"rivals": (RESTARTING,)}, False),
        ({"network": Fitness.UNKNOWN}, False),
    ],
)
def test_master_is_behind_only_if_it_is_cut_off_and_a_rival_can_serve(change, expected):
    assert rules.is_behind(BEHIND._replace(**change)) is expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, ""),
        ({"ahead_s": 4.9}, "may still hand over"),
        ({"ahead_s": 0.0}, "the master is healthy"),
        ({"ahead_s": 0.0, "network": Fitness.UNHEARD}, "it is cut off"),
        ({"settings": FailoverSettings(after_s=3.5)}, "may still hand over"),
        ({"nameservers": (HEARS,)}, "1 of 3 nameservers respond"),
        ({"state": state(B, replace(BOTH, min=1))}, "asynchronous"),
        ({"paused_s": 7.0}, "paused"),
        ({"barred_s": 7.0}, "blocks another"),
    ],
)
def test_when_a_slave_replaces_a_master_that_is_cut_off(change, expected):
    check(expected, rules.choose_action(AHEAD._replace(**change)).obstacle)


def test_lag_of_an_unheard_master_is_taken_from_itself():
    """What it last told a nameserver may be from long before its latest acknowledgement."""
    situation = AHEAD._replace(
        state=state(B, replace(BOTH, min=1)),
        settings=FailoverSettings(lag_max_messages=5),
        nameservers=(nameserver(9_000, slave_end=0),) * 2,
        peer=peer(state(A), Vitals(slave_end=0, slave_lacks=6)),
    )
    check("lacks 6 messages", rules.choose_action(situation).obstacle)
    check("", rules.choose_action(situation._replace(peer=peer(state(A)))).obstacle)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, ""),
        ({"behind_s": 2.9}, "only just"),
        ({"paused_s": 7.0}, "paused"),
        ({"peer": None}, "does not respond"),
        ({"is_slave_in_sync": False}, "not in sync"),
        ({"switchover_barred_s": 9.0}, "another for 9 s"),
        ({"outranked_s": 1.0}, ""),
    ],
)
def test_when_a_master_that_is_cut_off_hands_over(change, expected):
    intent = rules.choose_action(BEHIND._replace(**change))
    assert (intent.kind, intent.cause) == ("handover", "master_cut_off")
    check(expected, intent.obstacle)


@pytest.mark.parametrize(
    ("own", "rival", "expected"),
    [
        (Fitness.ABLE, UNREACHED, "cut off"),
        (Fitness.ABLE, RESTARTING, ""),
        (Fitness.UNREACHED, UNREACHED, ""),
        (Fitness.UNKNOWN, UNREACHED, ""),
    ],
)
def test_no_switchover_goes_to_a_slave_that_is_worse_off(own, rival, expected):
    check(expected, rules.against_successor(MASTER._replace(network=own, rivals=(rival,))))


@pytest.mark.parametrize("acting", [SLAVE, MASTER, MASTER._replace(outranked_s=1.0)])
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"rivals": (RESTARTING,)}, "has just reached it"),
        ({"rivals": (Rival(able_s=45.0),)}, "for another 15 s"),
        ({"rivals": (UNREACHED, RESTARTING)}, "has just reached it"),
        ({"rivals": (RESTARTING,), "is_reached_anew": True}, ""),
        ({"rivals": (GONE,)}, ""),
        ({"rivals": (UNREACHED,)}, ""),
    ],
)
def test_no_action_harms_a_better_replica(acting, change, expected):
    """The three situations lead to a takeover, a degrade and a renewal."""
    check(expected, rules.choose_action(acting._replace(**change)).obstacle)


@pytest.mark.parametrize(
    ("own", "rival", "expected"),
    [
        (Fitness.ABLE, GONE, ""),
        (Fitness.UNREACHED, Rival(able_s=inf), ""),
        (Fitness.UNREACHED, GONE, "no send waits"),
    ],
)
def test_last_resort_bars_nobody_for_old_messages_alone(own, rival, expected):
    situation = MASTER._replace(
        network=own, rivals=(rival,), send_waits=False, inherited_waits=True
    )
    check(expected, rules.choose_action(situation).obstacle)


def test_former_master_takes_its_role_back_from_one_that_is_cut_off():
    returned = AHEAD._replace(
        state=state(A, BOTH, replace(BOTH, epoch=BOTH.epoch._replace(counter=4))),
        leads=True,
        peer=peer(state(B, TAKEN), Vitals()),
    )
    check("", rules.against_announcing(returned))
    check("paused", rules.against_announcing(returned._replace(paused_s=1.0)))
    check("is the master", rules.against_announcing(returned._replace(ahead_s=4.9)))


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, "master_unreachable"),
        ({"peer": None, "master_lost_s": 9.0}, "master_unreachable"),
        ({"rivals": (UNHEARD,)}, "master_unheard"),
        ({"nameservers": (MISSES, MISSES)}, "master_unheard"),
        ({"nameservers": (MISSES, MISSES), "peer": None, "peer_refuses": True}, "master_dead"),
    ],
)
def test_cause_says_how_the_master_is_cut_off(change, expected):
    assert rules.choose_action(AHEAD._replace(**change)) == ("takeover", expected, "")


def test_master_that_is_not_behind_is_not_called_cut_off():
    situation = AHEAD._replace(ahead_s=0.0, peer=peer(state(A), Vitals(disk_ms=3_000)))
    assert rules.name_master_fault(situation) == "master_disk"


@pytest.mark.parametrize(
    ("own", "rival", "expected"),
    [
        (Fitness.UNHEARD, UNHEARD, True),
        (Fitness.UNREACHED, ABLE, True),
        (Fitness.UNREACHED, UNREACHED, False),
        (Fitness.UNREACHED, GONE, False),
        (Fitness.UNKNOWN, ABLE, False),
    ],
)
def test_ticket_is_for_a_replica_that_could_not_go_on_alone(own, rival, expected):
    assert rules.is_cut_off(SLAVE._replace(network=own, rivals=(rival,))) is expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"peer": WORKING}, "peer:1"),
        ({"peer": peer(state(A)), "nameservers": (CONNECTS,)}, ""),
        ({"nameservers": (MISSES, CONNECTS)}, "master:1"),
        ({"nameservers": (MISSES, replace(MISSES, probes=CONNECTS.probes))}, ""),
        ({"nameservers": (MISSES,)}, ""),
        ({"nameservers": (MISSES,), "network": Fitness.UNHEARD}, "configured:1"),
        ({"nameservers": (MISSES,), "network": Fitness.UNHEARD, "nameserver_count": 2}, ""),
        ({"nameservers": (MISSES,), "network": Fitness.UNHEARD, "state": state(A, ALONE)}, ""),
    ],
)
def test_routes_name_no_master_that_is_known_to_be_lost(change, expected):
    assert rules.find_other_master(SLAVE._replace(**change), "configured:1") == expected
