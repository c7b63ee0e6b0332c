"""Tests when a master hands over because of its disk, and what it may delete until then."""

from itertools import product

import pytest
from msgspec.structs import replace

from broker_trio.broker.failover import rules
from broker_trio.broker.failover.rules import FailoverSettings, Situation
from broker_trio.model.pair import NO_HEADROOM, DiskStatus, FailoverStatus, why_other_should_lead
from broker_trio.store.space import SpacePolicy
from tests.unit.broker.failover.situations import A, B, check, peer, state

EXHAUSTED = DiskStatus(headroom=NO_HEADROOM, send_headroom=NO_HEADROOM, is_exhausted=True)


def disk(used, deleted=0):
    return DiskStatus(
        headroom=0.85 - used, send_headroom=0.90 - used, log_begin=deleted, has_deleted=deleted > 0
    )


def slave(its_disk, **fields):
    return replace(peer(state(B)), disk=its_disk, **fields)


ROOMY = disk(0.40)
FULL_MASTER = Situation(
    FailoverSettings(),
    state(A),
    nameserver_count=3,
    leads=True,
    is_confirmed=True,
    disk=disk(0.91),
    peer=slave(ROOMY),
    is_slave_in_sync=True,
)


@pytest.mark.parametrize(
    ("own", "other", "reason"),
    [
        (disk(0.84), ROOMY, ""),
        (disk(0.86), ROOMY, "nearly full"),
        (disk(0.88), disk(0.84), "nearly full"),
        (disk(0.851), disk(0.849), ""),
        (disk(0.89), disk(0.86), ""),
        (disk(0.92), disk(0.86), "too full for sends"),
        (disk(0.99), disk(0.91), ""),
        (EXHAUSTED, disk(0.89), "too full for sends"),
        (EXHAUSTED, EXHAUSTED, ""),
        (disk(0.88), disk(0.40, deleted=1), ""),
        (disk(0.84, deleted=1), ROOMY, "had to delete"),
        (disk(0.80, deleted=1), disk(0.849), ""),
        (replace(ROOMY, log_begin=1), ROOMY, ""),  # Its oldest segment has only expired.
        (EXHAUSTED, None, ""),
    ],
)
def test_only_a_clearly_better_disk_gets_the_role(own, other, reason):
    check(reason, why_other_should_lead(own, other))


def test_no_two_disks_send_the_role_back_and_forth():
    shares = [percent / 100 for percent in range(78, 96)]
    disks = [EXHAUSTED, *(disk(used, deleted) for used, deleted in product(shares, range(3)))]
    for one, two in product(disks, disks):
        assert not (why_other_should_lead(one, two) and why_other_should_lead(two, one))


@pytest.mark.parametrize(
    ("change", "obstacle", "policy"),
    [
        ({}, "", "LEAVING"),
        ({"is_slave_in_sync": False}, "not in sync", "WAITING"),
        ({"peer": None}, "does not report", "WAITING"),
        ({"paused_s": 5.0}, "paused", "WAITING"),
        ({"is_confirmed": False}, "no majority", "WAITING"),
        ({"switchover_barred_s": 9.0}, "another for 9 s", "WAITING"),
        ({"peer": slave(ROOMY, failover=FailoverStatus(stopping=True))}, "stopping", "WAITING"),
        ({"peer": slave(ROOMY, failover=FailoverStatus(disk_ms=2_000))}, "not in sync", "WAITING"),
        ({"peer": slave(ROOMY, kept=replace(state(B), fenced=True))}, "fenced", "WAITING"),
        ({"peer": slave(disk(0.91))}, "no room either", "MASTER"),
        ({"peer": slave(None)}, "does not report", "MASTER"),  # It runs 0.9.0.
        ({"peer_is_auto": False}, "auto", "MASTER"),
    ],
)
def test_full_master_hands_over_or_says_why_not(change, obstacle, policy):
    situation = FULL_MASTER._replace(**change)
    intent = rules.choose_action(situation)
    assert (intent.kind, intent.cause) == ("handover", "master_full")
    check(obstacle, intent.obstacle)
    assert rules.choose_space_policy(situation) is SpacePolicy[policy]


def test_full_master_still_degrades_for_a_send_that_waits():
    situation = FULL_MASTER._replace(is_slave_in_sync=False, slave_silent_s=2.0, send_waits=True)
    assert rules.choose_action(situation) == ("degrade", "slave_stalled", "")
