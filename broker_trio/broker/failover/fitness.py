"""Answers the one question of automatic failover, for each replica: can it serve? Does no I/O.

This is rule T2 of docs/internals/failover-rules.md. No server sees all connections, but each
replica can judge itself exactly: a nameserver that responds hears it, and says in the response
whether it reaches it. So each replica judges itself, and the others learn the verdict:

    replica ── report: its verdict ──▶ nameserver ── status: its probe, all verdicts ──▶ replicas
       └────────────────────────── status: its verdict ─────────────────────────────────▶ peer

Two majorities have a nameserver in common. A replica that can serve therefore always learns another
one's verdict, or else that no majority hears that one.
"""

from collections.abc import Sequence
from math import inf
from typing import Final, NamedTuple

from broker_trio.model.pair import CUT_OFF, Fitness, MemberStatus, Sighting, StoreId, majority
from broker_trio.runtime.addresses.probes import GAP_S

HEARD_S: Final = 3.0  # A response or a report counts for this long, so one that is late is no cut.


class AgedStatus(NamedTuple):
    """Holds a nameserver's status, and the time since it was asked for."""

    age_s: float
    status: MemberStatus


class Rival(NamedTuple):
    """Holds what a replica knows of another member."""

    fitness: Fitness = Fitness.UNKNOWN
    # The time since it could serve. Infinite if it never could, or was cut off since.
    able_s: float = inf


def judge_network(store_id: StoreId, responses: Sequence[AgedStatus], count: int) -> Fitness:
    """Return whether a majority of all `count` nameservers both hears and reaches this replica."""
    needed = majority(count)
    reached = [_reaches(one.status, store_id) for one in responses if not one.status.forgot]
    if len(reached) < needed:
        return Fitness.UNHEARD
    if reached.count(True) >= needed:
        return Fitness.ABLE
    if reached.count(True) + reached.count(None) >= needed:
        return Fitness.UNKNOWN
    return Fitness.UNREACHED


def _reaches(nameserver: MemberStatus, store_id: StoreId) -> bool | None:
    """Return whether a nameserver can connect to a replica, or None while it does not know."""
    sighting = nameserver.sightings.get(store_id)
    if sighting is None:  # It has no report of this replica yet, which is no evidence against it.
        return True
    reach = sighting.reach
    if reach.failing_ms >= 0:
        return False
    return True if reach.was_reached and reach.probed_ms <= GAP_S * 1_000 else None


def is_reached_within(
    seconds: float, store_id: StoreId, responses: Sequence[AgedStatus], count: int
) -> bool:
    """Return whether a majority has reached this replica with probes that began that recently."""

    def is_recent(response: AgedStatus) -> bool:
        sighting = response.status.sightings.get(store_id)
        probed_s = 0.0 if sighting is None else sighting.reach.probed_ms / 1_000
        return response.age_s + probed_s <= seconds

    recent = [one for one in responses if is_recent(one)]
    return judge_network(store_id, recent, count) is Fitness.ABLE


def judge_rival(
    store_id: StoreId, peer: MemberStatus | None, responses: Sequence[AgedStatus]
) -> Rival:
    """Return the latest that is known of another replica, from itself or from a nameserver."""
    reported = [
        _recall(sighting, one.age_s)
        for one in responses
        if (sighting := one.status.sightings.get(store_id)) is not None
    ]
    _, rival = min(reported, default=(inf, Rival()))
    if peer is None or peer.failover is None or peer.kept is None or peer.kept.store_id != store_id:
        return rival
    fitness = peer.failover.fitness
    if fitness is Fitness.ABLE:
        return Rival(fitness, able_s=0.0)
    return Rival(fitness) if fitness in CUT_OFF else Rival(fitness, rival.able_s)


def _recall(sighting: Sighting, age_s: float) -> tuple[float, Rival]:
    """Return how long ago a replica reported, and what follows from that report now."""
    heard_s = age_s + sighting.heard_ms / 1_000
    fitness = sighting.fitness if heard_s < HEARD_S else Fitness.UNKNOWN
    able_s = inf if sighting.able_ms < 0 else age_s + sighting.able_ms / 1_000
    return heard_s, Rival(fitness, able_s)
