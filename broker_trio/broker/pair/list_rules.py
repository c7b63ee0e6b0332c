"""Decides when a running replica may take a new list of nameservers or of peers. Does no I/O.

The list of nameservers defines what a majority is. Two lists are *adjacent* if one has at most one
address more than the other, and no other difference. Any majority of the one then shares a
nameserver with any majority of the other, so replicas with adjacent lists cannot both win.

Each function returns why the list must wait, or "". list_changes.py gathers the facts. Rule numbers
are those of docs/internals/failover-rules.md.
"""

from collections.abc import Collection, Iterable, Mapping

from broker_trio.model.pair import LEADING, Epoch, MemberStatus, majority


def are_adjacent(one: Iterable[str], other: Iterable[str]) -> bool:
    return len(set(one) ^ set(other)) <= 1


def against_master_step(
    present: Collection[str],
    wanted: Collection[str],
    *,
    confirmers: Collection[str],
    peer_lists: Mapping[str, Collection[str]],
) -> str:
    """Rule 20: judge a master's step from the `present` list of nameservers to the `wanted` one.

    `confirmers` are the nameservers that have just confirmed its record. `peer_lists` has the last
    reported list of its in-sync slave and of each replica that responds, by their names.
    """
    if not are_adjacent(present, wanted):
        return "add or remove one nameserver at a time, and wait until that is in force"
    missing = [address for address in wanted if address not in confirmers]
    if added := [address for address in missing if address not in present]:
        return f"{added[0]} does not respond, or has not learnt the epoch records yet"
    if len(wanted) - len(missing) < majority(len(wanted)):
        return (
            "a majority of the new list must hold this pair's epoch record, and these do not "
            f"confirm it: {', '.join(missing)}"
        )
    for name, theirs in peer_lists.items():
        if not theirs or not are_adjacent(theirs, wanted):
            return (
                f"{name} has not reported the present list: give it that list, or take it out of "
                "the list of peers if it is lost"
            )
    return ""


def find_master(statuses: Iterable[MemberStatus], epoch: Epoch) -> MemberStatus | None:
    """Return the status of the replica that has a lease as the master of this epoch."""
    for status in statuses:
        if status.state in LEADING and status.kept is not None and status.kept.promised == epoch:
            return status
    return None


def against_following_step(wanted: Collection[str], masters_list: Collection[str]) -> str:
    """Rule 21: judge a new list of nameservers at a replica that is not the master."""
    return "" if set(masters_list) == set(wanted) else "the master must take it first"


def against_restoring(own: Collection[str], theirs: Collection[str]) -> str:
    """Rule 22: judge a replica that is to become a member by its list of nameservers."""
    if theirs and are_adjacent(own, theirs):
        return ""
    return "it has not reported the master's list of nameservers"
