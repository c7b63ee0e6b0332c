"""Finds out from a pair's statuses which replicas still have the stores that it counts on.

A replica with a replaced or unmounted disk has the same name and address as before, but another
store id. verdict.py and the playbooks `status` and `rejoin` use these functions to notice that.
"""

from collections.abc import Collection, Iterable

from broker_trio.client.admin.pairs.view import HEARD_MS_MAX, PairView, kept_of, label_of_peer
from broker_trio.model.pair import MemberStatus, is_member


def has_epoch_record(view: PairView) -> bool:
    """Return whether any nameserver has an epoch record of the pair."""
    return any(one.record is not None for one in view.nameservers.values())


def is_unknown_to_nameservers(view: PairView) -> bool:
    """Return whether nameservers that have kept their records have none of this pair."""
    return view.knowing > 0 and not has_epoch_record(view)


def has_new_store(view: PairView, replica: MemberStatus) -> bool:
    """Return whether a replica has nothing, while nameservers remember other stores of its pair."""
    kept = kept_of(replica)
    if replica.log_end or kept.established.members:
        return False
    records = [one.record for one in view.nameservers.values() if one.record is not None]
    return bool(records) and not any(is_member(kept.store_id, record) for record in records)


def find_replaced(
    view: PairView, master: MemberStatus, others: Iterable[str], empty: Collection[str] = ()
) -> list[str]:
    """Return those of the NAME/IDs `others` that lack the store which the master counts on.

    A silent replica is among them only if it is in `empty`, because its host was seen to have no
    store. A degraded master counts on no other store, and no master on a learner's.
    """
    established = kept_of(master).established
    if len(established.members) < 2:
        return []

    def is_replaced(name: str) -> bool:
        if master.has_third_replica and name != label_of_peer(master):
            return False
        replica = view.find(name)
        return (
            name in empty
            if replica is None
            else not is_member(kept_of(replica).store_id, established)
        )

    return list(filter(is_replaced, others))


def find_complete_copy(view: PairView) -> MemberStatus | None:
    """Return the master, even one that was interrupted while it began to run degraded."""
    if view.master is not None:
        return view.master
    for replica in view.replicas.values():
        kept = kept_of(replica)
        was_master = kept.established.master == kept.store_id and not kept.fenced
        if was_master and kept.proposed is not None and kept.proposed.members == (kept.store_id,):
            return replica
    return None


def is_silent_replica_heard(view: PairView) -> bool:
    """Return whether a replica that gave us no status is nevertheless running.

    It is if a master reports a connected slave (`follower`), or if a nameserver has an open
    connection (`closed_ms` below 0) on which that replica, as a master, has just asked for a lease.
    """
    responding = {kept_of(one).store_id for one in view.replicas.values()}
    return any(one.follower for one in view.replicas.values()) or any(
        store not in responding and heard.closed_ms < 0 and heard.asked_ms <= HEARD_MS_MAX
        for nameserver in view.nameservers.values()
        if nameserver.hearing is not None
        for store, heard in nameserver.hearing.masters.items()
    )
