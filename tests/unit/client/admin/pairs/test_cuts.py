"""`pair status` names a cut of the network, and advises only commands that can work across it."""

import pytest
from msgspec.structs import replace

from broker_trio.client.admin.pairs.cuts import describe_cut, list_cut_off, loses_data
from broker_trio.client.admin.pairs.verdict import Instruction, PairVerdict, _name_cut, verdict
from broker_trio.model.pair import (
    FailoverStatus,
    Fitness,
    HeardMaster,
    Hearing,
    PairState,
    ProbeReport,
    Reach,
    ReplicaSet,
    ReplicationLag,
    Sighting,
    Vitals,
)
from tests.unit.client.admin.pairs.views import (
    ADDRESSES,
    NAMESERVERS,
    NEW,
    A,
    B,
    followed_master,
    record,
    replica,
    view,
)

FIRST, SECOND, _ = NAMESERVERS
FOLLOWING = ReplicationLag(replica_id=2, bytes=0, messages=0, ms=0)
HEARD = Hearing(60_000, {A: HeardMaster(100, -1, Vitals())})
UNHEARD = Hearing(60_000, {A: HeardMaster(9_000, -1, Vitals())})
REACHED = Reach(address=ADDRESSES[1], was_reached=True)
LOST = replace(REACHED, failing_ms=1_000)


def missing(*addresses, **fields):
    return {"failover": FailoverStatus(unanswered=dict.fromkeys(addresses, "late"), **fields)}


def slave(**fields):
    return replica(2, PairState.SLAVE, lag=FOLLOWING, **fields)


def sighted(failing_ms=1_000, heard_ms=0):
    reach = Reach(address=ADDRESSES[2], failing_ms=failing_ms)
    return {B: Sighting(heard_ms=heard_ms, reach=reach, fitness=Fitness.UNREACHED)}


def test_cut_is_named_by_its_ends():
    seen = view(followed_master(**missing(FIRST, ADDRESSES[2])), slave(), sightings=sighted())
    assert describe_cut(seen).split("; ") == [
        *(f"{one} cannot connect to broker-a/2" for one in NAMESERVERS),
        f"broker-a/1 cannot connect to {FIRST}, broker-a/2",
    ]


@pytest.mark.parametrize(
    "seen",
    [
        view(followed_master(**missing(*NAMESERVERS[1:], ADDRESSES[2])), nameserver_count=1),
        view(followed_master(), slave(), sightings=sighted(failing_ms=999)),
        view(followed_master(), slave(), sightings=sighted(heard_ms=9_000)),
        view(followed_master(unanswered={FIRST: "late"}), slave(), hearing=HEARD),
    ],
    ids=["servers are down", "one probe failed", "a replica stopped reporting", "one late lease"],
)
def test_no_cut_is_claimed_without_evidence(seen):
    assert describe_cut(seen) == ""


def test_harmless_cut_is_ok_and_named():
    found = verdict(view(followed_master(unanswered={FIRST: "late"}), slave()))
    assert (found.is_healthy, found.instruction.kind) == (True, "ok")
    assert found.instruction.text.endswith(f"broker-a/1 cannot connect to {FIRST}")


def test_slave_that_could_not_take_over_is_not_ok():
    found = verdict(view(followed_master(), slave(**missing(is_cut_off=True))))
    assert (found.problem, found.instruction.kind) == ("it could not fail over", "reconnect")
    assert "most nameservers miss broker-a/2 on mq-2" in found.instruction.text
    assert found.instruction.is_slave_in_sync


@pytest.mark.parametrize(
    ("own", "heard_ms", "verb"),
    [(Fitness.ABLE, 0, "reconnect"), (Fitness.UNREACHED, 0, "ok"), (Fitness.ABLE, 9_000, "ok")],
)
def test_slave_that_is_closed_to_us_too_is_judged_by_its_reports(own, heard_ms, verb):
    seen = view(followed_master(**missing(fitness=own)), sightings=sighted(heard_ms=heard_ms))
    advice = verdict(seen).instruction
    assert advice.kind == verb
    assert ("cannot connect to broker-a/2" in advice.text) == (heard_ms == 0)


def test_closed_replica_is_not_taken_for_dead():
    text = verdict(view(sightings=sighted())).instruction.text
    assert f"the nameservers hear {ADDRESSES[2]}: open its ports" in text


def test_nameserver_without_the_route_is_not_ok():
    healthy = view(followed_master(), slave())
    routeless = replace(healthy.nameservers[FIRST], lacks_master=True)
    deaf = view(followed_master(**missing(FIRST)), slave(**missing(FIRST, SECOND)))
    for seen in (healthy._replace(nameservers=healthy.nameservers | {FIRST: routeless}), deaf):
        found = verdict(seen)
        assert (found.is_healthy, found.instruction.kind) == (False, "reconnect")
        assert f"clients that ask {FIRST} lose" in found.instruction.text


UNHEARD_MASTER = replica(1, PairState.NO_LEASE, log_end=200, **missing(*NAMESERVERS))
UNHEARD_SLAVE = replica(2, PairState.DETACHED, **missing(FIRST, SECOND))
PROMOTE = "broker-trio promote broker-a/2 --one-copy"


@pytest.mark.parametrize(
    ("seen", "verb", "command"),
    [
        (view(UNHEARD_MASTER, replica(2, PairState.DETACHED), hearing=UNHEARD), "promote", PROMOTE),
        (view(UNHEARD_MASTER, slave(), hearing=UNHEARD), "promote", PROMOTE),
        (view(UNHEARD_MASTER, UNHEARD_SLAVE, hearing=UNHEARD), "wait", ""),
        (view(UNHEARD_SLAVE), "wait", ""),
        (view(replica(1, PairState.MASTER, **missing(FIRST, SECOND))), "wait", ""),
        (
            view(
                replica(1, PairState.MASTER),
                UNHEARD_SLAVE,
                hearing=HEARD,
                probes=ProbeReport(master=LOST, slave=REACHED),
            ),
            "degrade",
            "broker-trio degrade broker-a/1",
        ),
    ],
)
def test_command_is_for_a_replica_that_the_nameservers_hear(seen, verb, command):
    advice = verdict(seen).instruction
    assert (advice.kind, advice.command) == (verb, command)


@pytest.mark.parametrize("is_slave_unanswered", [False, True])
def test_lost_data_is_blamed_only_if_the_slave_gets_no_response_either(is_slave_unanswered):
    fields = missing(ADDRESSES[1]) if is_slave_unanswered else missing()
    seen = view(slave(**fields), hearing=HEARD, probes=ProbeReport(master=REACHED, slave=REACHED))
    advice = verdict(seen._replace(timed_out=frozenset({ADDRESSES[1]}))).instruction
    assert ("MTU" in advice.text, PROMOTE in advice.text) == (is_slave_unanswered,) * 2
    assert ("do not promote" in advice.text) != is_slave_unanswered
    assert advice.kind == "wait", "the master may be serving its clients"


@pytest.mark.parametrize(
    ("master", "nameserver_count", "expected"),
    [(REACHED, 2, True), (REACHED, 1, False), (replace(REACHED, failing_ms=0), 3, False)],
)
def test_data_is_lost_only_if_most_handshakes_succeed(master, nameserver_count, expected):
    learner = replace(slave(), address="learner:1", peer=ADDRESSES[2])
    seen = view(
        slave(**missing(ADDRESSES[1])),
        learner,
        nameserver_count=nameserver_count,
        probes=ProbeReport(master=master, slave=REACHED),
    )
    assert loses_data(seen._replace(timed_out=frozenset({ADDRESSES[1]}))) is expected


@pytest.mark.parametrize(("named", "verb"), [("broker-a/1", "wait"), ("broker-a/2", "degrade")])
def test_futile_command_is_dropped_however_it_is_worded(named, verb):
    seen = view(followed_master(**missing(*NAMESERVERS)), hearing=UNHEARD)
    advice = Instruction("degrade", "why", "the command, in other words", replica=named)
    assert _name_cut(seen, PairVerdict("", "a problem", advice)).instruction.kind == verb


@pytest.mark.parametrize(
    ("state", "known", "expected"),
    [
        (PairState.LEARNER, record(3, A, B), []),
        (PairState.MASTER, record(2, NEW, B), ["broker-a/3"]),
    ],
    ids=["learner", "replaced master"],
)
def test_third_replica_counts_as_cut_off_only_while_it_claims_to_be_master(state, known, expected):
    third = replica(2, state, known, store=NEW, **missing(is_cut_off=True))
    third = replace(third, replica_id=3, address="third:1")
    master = followed_master(replica_set=ReplicaSet({ADDRESSES[2]: 2, third.address: 3}))
    assert list_cut_off(view(master, slave(), third)) == expected
