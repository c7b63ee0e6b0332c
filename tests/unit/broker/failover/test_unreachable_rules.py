"""Each fact of rule T13 decides alone: one change of a situation in each row."""

from typing import Any

import pytest
from msgspec.structs import replace

from broker_trio.broker.failover import rules
from broker_trio.broker.failover.rules import FailoverSettings
from broker_trio.model.pair import MemberStatus, ProbeReport, Reach, Vitals
from tests.unit.broker.failover.situations import (
    ALONE,
    HEARS,
    MASTER,
    MISSES,
    SLAVE,
    TAKEN,
    A,
    B,
    Row,
    check,
    peer,
    state,
)

REACHED = Reach(address="host:1", was_reached=True, probed_ms=0)
LOST = replace(REACHED, failing_ms=5_000)


def report(slave: Reach = REACHED, **master: Any) -> ProbeReport:
    return ProbeReport(master=replace(LOST, **master), slave=slave)


def voting(slave: Reach = REACHED, **master: Any) -> MemberStatus:
    return replace(HEARS, probes=report(slave, **master))


def beside_one_vote(nameserver: MemberStatus) -> dict[str, Any]:
    return {"nameservers": (voting(), nameserver, HEARS)}


def beside_one_report(other: ProbeReport) -> dict[str, Any]:
    return {"probes": (report(), other, report(failing_ms=-1))}


SHUT_OUT = SLAVE._replace(peer_unreachable_s=5.0, **beside_one_vote(voting()))
RESPONDS = {"peer": peer(state(A), Vitals()), "master_lost_s": 0.0}
FAILOVER: list[Row] = [
    ({}, ""),
    (RESPONDS, ""),
    (RESPONDS | {"peer_unreachable_s": 4.9}, "the master is healthy"),
    ({"peer_unreachable_s": -1.0}, "0 of 3 nameservers have lost"),
    ({"settings": FailoverSettings(after_s=4.0), "peer_unreachable_s": 6.0}, "0 of 3"),
    (beside_one_vote(HEARS), "1 of 3"),
    (beside_one_vote(voting(failing_ms=4_999)), "1 of 3"),
    (beside_one_vote(voting(was_reached=False)), "1 of 3"),
    (beside_one_vote(voting(slave=LOST)), "1 of 3"),
    (beside_one_vote(voting(slave=replace(LOST, was_reached=False))), ""),
    (beside_one_vote(replace(voting(), record=TAKEN)), "1 of 3"),
    (beside_one_vote(MISSES), ""),
    (RESPONDS | beside_one_vote(MISSES), "1 of 3"),
    ({"nameservers": (replace(voting(), record=ALONE),) * 3}, "may lack"),
    ({"state": state(B, replace(TAKEN, epoch=ALONE.epoch, min=1))}, "asynchronous"),
    ({"paused_s": 7.0}, "paused"),
    ({"barred_s": 7.0}, "blocks another"),
]
WAITS = "seems unreachable"
DEGRADE: list[Row] = [
    (beside_one_report(report(failing_ms=0)), WAITS),
    (beside_one_report(report(failing_ms=15_000)), ""),
    (beside_one_report(report(failing_ms=-1, probed_ms=2_001)), WAITS),
    (beside_one_report(report(failing_ms=-1, probed_ms=2_000)), ""),
    (beside_one_report(report(was_reached=False)), ""),
    (beside_one_report(report(slave=LOST)), ""),
    (beside_one_report(report()) | {"slave_silent_s": 15.0}, ""),
    (beside_one_report(report()) | {"slave_left": "slave_stopped"}, ""),
    ({"is_peer_due": True, "slave_silent_s": 60.0}, WAITS),
]


@pytest.mark.parametrize(("change", "expected"), FAILOVER)
def test_when_an_unreachable_master_is_replaced(change: dict[str, Any], expected: str) -> None:
    check(expected, rules.choose_action(SHUT_OUT._replace(**change)).obstacle)


@pytest.mark.parametrize(("change", "expected"), DEGRADE)
def test_when_an_unreachable_master_waits_to_degrade(change: dict[str, Any], expected: str) -> None:
    check(expected, rules.choose_action(MASTER._replace(**change)).obstacle)


def test_dead_master_is_not_called_unreachable() -> None:
    assert rules.name_master_fault(SHUT_OUT._replace(peer_refuses=True)) == "master_unreachable"
    dead = SLAVE._replace(peer_unreachable_s=9.0, peer_refuses=True)
    assert rules.choose_action(dead) == ("takeover", "master_dead", "")


def test_slave_that_cannot_take_over_does_not_hold_its_master_up() -> None:
    assert rules.is_due(SHUT_OUT._replace(paused_s=9.0, barred_s=9.0))
    assert not rules.is_due(SHUT_OUT._replace(state=replace(state(B), fenced=True)))
    assert not rules.is_due(SHUT_OUT._replace(disk_silent_s=3.0))
    assert not rules.is_due(SHUT_OUT._replace(nameservers=()))
