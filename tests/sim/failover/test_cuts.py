"""The list of cuts is complete, and the cuts that once stopped all sends no longer do."""

from itertools import permutations, product

import pytest

from broker_trio.sim.simulate import simulate
from tests.simulator.cluster.pair import LEARNER
from tests.simulator.scenarios.catalogue import silence
from tests.simulator.scenarios.failover import cuts
from tests.simulator.scenarios.failover.cut_cases import (
    CASES,
    VARIATIONS,
    Case,
    Direction,
    ReplicaOutage,
    Variation,
    list_all_cuts,
    list_simple_cuts,
)
from tests.simulator.scenarios.failover.run import MASTER, NAMESERVERS, SLAVE


def into(host, sources):
    return tuple(Direction(source, host) for source in sources)


def between(host, others):
    return into(host, others) + tuple(Direction(host, other) for other in others)


@pytest.mark.medium
def test_every_set_of_directions_is_a_case_in_some_order_of_the_nameservers():
    covered = set()
    for cut, order in product(list_all_cuts(), permutations(NAMESERVERS)):
        renamed = dict(zip(NAMESERVERS, order, strict=True))
        covered.add(frozenset(tuple(renamed.get(end, end) for end in one) for one in cut))
    assert (len(list_all_cuts()), len(covered)) == (3_264, 2**14)


def test_simple_cuts_meet_every_variation():
    wanted = {Case(*one) for one in product(list_simple_cuts(), VARIATIONS)}
    assert wanted | {Case(cut) for cut in list_all_cuts()} == set(CASES)


MASTER_BLOCKED = into(MASTER, (SLAVE, *NAMESERVERS))
SLAVE_BLOCKED = into(SLAVE, (MASTER, *NAMESERVERS))
KNOWN = {
    "master from all nameservers": (between(MASTER, NAMESERVERS), None),
    "master from one nameserver": (between(MASTER, NAMESERVERS[:1]), None),
    "blocked slave and frozen master": (SLAVE_BLOCKED, ReplicaOutage("freeze", MASTER)),
    "blocked slave and restarted master": (SLAVE_BLOCKED, ReplicaOutage("restart", MASTER)),
    "blocked slave and stopped master": (SLAVE_BLOCKED, ReplicaOutage("stop", MASTER)),
    "blocked master and restarted slave": (MASTER_BLOCKED, ReplicaOutage("restart", SLAVE)),
    "blocked master and stopped slave": (MASTER_BLOCKED, ReplicaOutage("stop", SLAVE)),
}


@pytest.mark.slow
@pytest.mark.parametrize("blocking", ["drop", "reject"])
@pytest.mark.parametrize("name", KNOWN)
def test_sends_go_on(name, blocking, monkeypatch):
    """An outage begins with the cut. A cut alone outlasts a silent broker's registration."""
    cut, outage = KNOWN[name]
    monkeypatch.setattr(cuts, "BEFORE_OUTAGE_S", (0.0,))
    monkeypatch.setattr(cuts, "OUTAGE_S", (5.0,))
    held_s = cuts.HELD_S if outage or blocking == "reject" else cuts.LONG_HELD_S
    variation = Variation(outage, has_sends=True, blocking=blocking)
    with silence():
        result = simulate(0, lambda world: cuts.hold(world, cut, variation, held_s=held_s))
    assert result.value.acked > 0


MOST = NAMESERVERS[:2]
KNOWN_OF_THREE = {
    "slave from most nameservers": (between(SLAVE, MOST), None),
    "unreached slave and stopped master": (into(SLAVE, MOST), ReplicaOutage("stop", MASTER)),
    "unheard slave and killed master": (between(SLAVE, MOST), ReplicaOutage("restart", MASTER)),
    "slave whose verdict nobody gets": (between(SLAVE, NAMESERVERS) + into(SLAVE, [MASTER]), None),
    "master that becomes such a slave": (between(MASTER, MOST), None),
    "slave that stands in again": (between(SLAVE, MOST), ReplicaOutage("restart", LEARNER)),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", KNOWN_OF_THREE)
def test_the_members_become_two_that_can_serve(name, monkeypatch):
    """An outage begins 12 s after the cut, and outlasts the promised time."""
    cut, outage = KNOWN_OF_THREE[name]
    monkeypatch.setattr(cuts, "BEFORE_OUTAGE_S", (12.0,))
    monkeypatch.setattr(cuts, "OUTAGE_S", (cuts.PROMISED_S,))
    variation = Variation(outage, has_sends=True, blocking="drop")
    with silence():
        result = simulate(0, lambda world: cuts.hold(world, cut, variation, replicas=3))
    assert result.value.acked > 0
