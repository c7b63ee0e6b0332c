"""Lists every cut of the network among a pair and its three nameservers, and the variations.

A *network cut* is a set of blocked directions. A direction, such as `b0 → ns1`, stands for the
connections that the first host opens to the second; those that the second opens are another
direction. There are 14 directions, and 3,264 cuts that differ in more than the order of the
nameservers.

`CASES` has each cut once, with a variation that the seed draws. It also has each cut of one host or
one link with every variation. cuts.py runs the cases.
"""

from itertools import combinations, combinations_with_replacement, permutations, product
from random import Random
from typing import Final, Literal, NamedTuple

from broker_trio.runtime.seams import Entropy
from broker_trio.sim.network import Blocking
from tests.simulator.cluster.pair import BROKERS, LEARNER
from tests.simulator.scenarios.failover.run import MASTER, NAMESERVERS, SLAVE


class Direction(NamedTuple):
    """The connections that the host `source` opens to the host `target`."""

    source: str
    target: str

    def __str__(self) -> str:
        return f"{self.source} → {self.target}"


Cut = tuple[Direction, ...]


class ReplicaOutage(NamedTuple):
    """What happens to one replica for some seconds while the cut lasts."""

    kind: Literal["restart", "stop", "freeze"]
    host: str


class Variation(NamedTuple):
    """The circumstances of a cut."""

    outage: ReplicaOutage | None
    has_sends: bool
    blocking: Blocking


class Case(NamedTuple):
    """A cut and its variation. Without a variation, the seed draws one."""

    cut: Cut
    variation: Variation | None = None

    def vary(self, rng: Entropy) -> Variation:
        return self.variation or rng.choice(VARIATIONS)


OUTAGES: Final = (
    None,
    *(ReplicaOutage("restart", host) for host in BROKERS),
    *(ReplicaOutage("stop", host) for host in BROKERS),
    *(ReplicaOutage("freeze", host) for host in BROKERS),
)
BLOCKINGS: Final[tuple[Blocking, ...]] = ("drop", "reject")
VARIATIONS: Final = tuple(Variation(*one) for one in product(OUTAGES, (False, True), BLOCKINGS))


def _list_subsets(directions: Cut) -> list[Cut]:
    sizes = range(len(directions) + 1)
    return [subset for size in sizes for subset in combinations(directions, size)]


def _between(host: str, others: tuple[str, ...]) -> tuple[Cut, Cut]:
    """Return the directions from a host to the others, and those back."""
    outgoing = tuple(Direction(host, other) for other in others)
    incoming = tuple(Direction(other, host) for other in others)
    return outgoing, incoming


def list_all_cuts() -> list[Cut]:
    """Return every cut, but only one of those that differ in the order of the nameservers."""
    to_slave, to_master = _between(MASTER, (SLAVE,))
    by_nameserver = [
        _list_subsets(outgoing + incoming)
        for outgoing, incoming in (_between(name, BROKERS) for name in NAMESERVERS)
    ]
    cuts = []
    for of_pair in _list_subsets(to_slave + to_master):
        for choices in combinations_with_replacement(range(len(by_nameserver[0])), 3):
            chosen = (subsets[at] for subsets, at in zip(by_nameserver, choices, strict=True))
            cuts.append(sum(chosen, start=of_pair))
    return cuts


def list_simple_cuts() -> list[Cut]:
    """Return the cuts of one host or one link, each outwards, inwards and both ways.

    A replica's link to all nameservers counts as one, as where they are in another network.
    """
    nameserver = NAMESERVERS[0]
    ends = [
        (MASTER, (SLAVE, *NAMESERVERS)),
        (SLAVE, (MASTER, *NAMESERVERS)),
        (nameserver, BROKERS),
        (MASTER, (SLAVE,)),
        *((replica, (nameserver,)) for replica in BROKERS),
        *((replica, NAMESERVERS) for replica in BROKERS),
    ]
    cuts = []
    for host, others in ends:
        outgoing, incoming = _between(host, others)
        cuts += [outgoing, incoming, outgoing + incoming]
    return cuts


def draw_case_of_three(seed: int, rng: Entropy) -> Case:
    """Draw one of the 2²⁴ cuts of three replicas.

    Of three consecutive seeds, one splits all hosts into two sides. Another cuts a member from most
    nameservers, and sometimes a second replica, so that only the choice of members is at stake.
    Every second of those has no outage, which would change the members anyway.
    """
    replicas = (*BROKERS, LEARNER)
    directions = [
        Direction(*ends)
        for ends in permutations((*replicas, *NAMESERVERS), 2)
        if set(ends) & set(replicas)
    ]
    kind = ("nameservers", "split", "any")[seed % 3]
    if kind == "split":
        side = rng.sample((*replicas, *NAMESERVERS), rng.randint(1, 3))
        cut = [one for one in directions if (one.source in side) != (one.target in side)]
    elif kind == "nameservers":
        cut = []
        member = rng.choice(BROKERS)
        for replica in sorted({member, rng.choice(replicas)}):
            missed = tuple(rng.sample(NAMESERVERS, rng.randint(2, 3)))
            outgoing, incoming = _between(replica, missed)
            cut += rng.choice((outgoing, incoming, outgoing + incoming))
    else:
        cut = rng.sample(directions, rng.randint(1, len(directions) // 2))
    variation = rng.choice(VARIATIONS)
    if kind == "nameservers" and seed % 2 == 0:
        variation = variation._replace(outage=None)
    if variation.outage is not None:
        variation = variation._replace(outage=variation.outage._replace(host=rng.choice(replicas)))
    return Case(tuple(cut), variation)


def _list_cases() -> list[Case]:
    """Return all cases in a fixed random order, so that consecutive seeds are a fair sample."""
    cases = [Case(cut) for cut in list_all_cuts()]
    cases += [Case(cut, variation) for cut in list_simple_cuts() for variation in VARIATIONS]
    Random("cuts").shuffle(cases)
    return cases


CASES: Final = _list_cases()
