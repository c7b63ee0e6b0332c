"""Tells what `promote --accept-loss` would lose, for the verdict and for that command's plan.

Mostly nobody knows, because the master that is gone may have acknowledged any number of messages.
The exception is a master that was lost between the two records of a replacement (rule 17 of
docs/internals/failover-rules.md). It acknowledged nothing after the first, and any later record
would have needed a majority of the nameservers.
"""

from broker_trio.client.admin.pairs.view import (
    PairView,
    is_a_member,
    kept_of,
    label,
    nameservers_reached,
    who_sees_master,
)
from broker_trio.model.pair import NO_EPOCH, EpochRecord, MemberStatus
from broker_trio.model.parse.sizes import size_text


def find_unfinished_replacement(view: PairView) -> EpochRecord | None:
    """Return the record with which a master dropped its slave, if it was lost right after that."""
    newest = max(view.records, key=lambda record: record.epoch, default=None)
    if newest is None or not newest.lacks_members or newest.prev == NO_EPOCH:
        return None
    responds = any(kept_of(one).store_id == newest.master for one in view.replicas.values())
    if responds or who_sees_master(view) or not nameservers_reached(view).ok:
        return None
    return newest


def measure_loss(view: PairView, target: MemberStatus) -> str:
    """Return the most that a forced promotion of `target` would lose, or "" if that is unknown."""
    dropping = find_unfinished_replacement(view)
    if dropping is None:
        return ""
    kept = kept_of(target)
    name = label(target)
    if kept.established.epoch == dropping.prev and is_a_member(target).ok:
        return f"no acknowledged message, since {name} was in sync until the master dropped it"
    # The end of a log that was written in another epoch may have diverged from the master's.
    if not kept.epochs or kept.epochs[-1].epoch != dropping.prev:
        return ""
    lacks = dropping.start - target.log_end
    if lacks <= 0:
        return f"no acknowledged message, since {name} has copied the master's whole log"
    return f"at most the last {size_text(lacks)} of the master's log, which {name} has not copied"


def describe_loss(view: PairView, target: MemberStatus) -> str:
    """Return what a forced promotion of `target` would lose, as exactly as that is known."""
    return measure_loss(view, target) or (
        f"the acknowledged messages that {label(target)} has not copied, an unknown amount "
        f"(its log ends at {target.log_end})"
    )
