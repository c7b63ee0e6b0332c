"""Finds the cuts of the network among a pair and its nameservers, from what each of them reports.

A server that gives us no status may be down, so failed requests to it are no sign of a cut. A
nameserver probes only the replicas that it hears, so where it hears none, the way back is unknown.
"""

from typing import NamedTuple

from broker_trio.client.admin.pairs.view import (
    HEARD_MS_MAX,
    UNREACHED_S,
    PairView,
    kept_of,
    label,
    label_of_peer,
    list_unanswered,
)
from broker_trio.model.pair import CUT_OFF, Fitness, majority


class Blocked(NamedTuple):
    """Says that one server cannot connect to another. Each is NAME/ID, or else host:port."""

    source: str
    target: str


def _name_replica(view: PairView, address: str) -> str:
    """Return NAME/ID of the replica at this address, or else the address."""
    names = {one.peer: label_of_peer(one) for one in view.replicas.values()}
    names |= {one.address: label(one) for one in view.replicas.values()}
    return names.get(address, address)


def find_silent_replicas(view: PairView) -> dict[str, Fitness]:
    """Return the verdicts of the replicas that report to nameservers, but give us no status."""
    responding = {kept_of(one).store_id for one in view.replicas.values()}
    return {
        _name_replica(view, sighting.reach.address): sighting.fitness
        for nameserver in view.nameservers.values()
        for store_id, sighting in nameserver.sightings.items()
        if store_id not in responding and sighting.heard_ms <= HEARD_MS_MAX
    }


def list_cut_off(view: PairView) -> list[str]:
    """Return the replicas that the network would keep from going on without the other one."""
    reported = {label(one): one.failover for one in view.replicas.values() if one.failover}
    found = [name for name, failover in reported.items() if failover.is_cut_off]
    if any(failover.fitness is Fitness.ABLE for failover in reported.values()):
        found += [name for name, one in find_silent_replicas(view).items() if one in CUT_OFF]
    master = view.master
    # A failover does not need the learner. But a replaced master is no learner until it has heard
    # of its successor, and may keep the route at the nameservers that hear only it.
    if master is not None and master.has_third_replica:
        claiming = {
            label(one)
            for one in view.replicas.values()
            if kept_of(one).promised.master == kept_of(one).store_id
        }
        return [name for name in found if name in {*claiming, label_of_peer(master)}]
    return found


def list_blocked(view: PairView) -> list[Blocked]:
    """Return the connections that fail although both of their ends run."""
    names = {address: address for address in view.nameservers}
    names |= {address: label(replica) for address, replica in view.replicas.items()}
    found = [
        Blocked(label(replica), names[address])
        for replica in view.replicas.values()
        for address in list_unanswered(view, replica) & names.keys()
    ]
    found += [
        Blocked(address, _name_replica(view, sighting.reach.address))
        for address, nameserver in view.nameservers.items()
        for sighting in nameserver.sightings.values()
        if sighting.heard_ms <= HEARD_MS_MAX and sighting.reach.failing_ms >= UNREACHED_S * 1_000
    ]
    return sorted(found)


def describe_cut(view: PairView) -> str:
    """Return who cannot connect to whom, or ""."""
    targets: dict[str, list[str]] = {}
    for source, target in list_blocked(view):
        targets.setdefault(source, []).append(target)
    return "; ".join(
        f"{source} cannot connect to {', '.join(names)}" for source, names in targets.items()
    )


def list_routeless(view: PairView) -> list[str]:
    """Return the nameservers that have no route to the master, or hear no replica to renew it."""
    unanswered = [list_unanswered(view, one) for one in view.replicas.values()]
    return [
        address
        for address, nameserver in view.nameservers.items()
        if nameserver.lacks_master or all(address in each for each in unanswered)
    ]


def loses_data(view: PairView) -> bool:
    """Return whether handshakes with a silent master succeed, and its slave gets no response."""
    connecting = [
        one.probes.master
        for one in view.nameservers.values()
        if one.probes is not None
        and one.probes.master.was_reached
        and not one.probes.master.is_lost
    ]
    is_slave_unanswered = any(
        one.peer in view.timed_out
        and (one.peer in list_unanswered(view, one) or one.follow_problem)
        for one in view.replicas.values()
    )
    return is_slave_unanswered and len(connecting) >= majority(view.nameserver_count)
