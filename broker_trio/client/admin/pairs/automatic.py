"""Tells from a replica's status whether its automatic failover is about to act.

verdict.py advises no command for what a pair does by itself. A replica reports the action that it
`would` take next and an obstacle, but that is a text for people, and most obstacles end within
seconds or with the next send. So these functions read the facts behind the lasting obstacles of
broker/failover/rules.py. In doubt they return False: a needless command is harmless, whereas an
operator who waits in vain prolongs an outage.
"""

from typing import Final

from broker_trio.client.admin.pairs.view import PairView, is_unheard, kept_of
from broker_trio.model.pair import FailoverStatus, Fitness, MemberStatus, PairState

UNFIT: Final = frozenset({Fitness.UNHEARD, Fitness.STALE, Fitness.FENCED, Fitness.NO_DISK})


def _find_active_failover(view: PairView, replica: MemberStatus) -> FailoverStatus | None:
    """Return the state of a replica's automatic failover, unless something forbids all actions."""
    failover = replica.failover
    if failover is None or not failover.peer_is_auto or failover.paused_ms or failover.stopping:
        return None
    if failover.is_cut_off or failover.fitness in UNFIT or is_unheard(view, replica):
        return None
    return failover


def drops_its_slave(view: PairView, master: MemberStatus) -> bool:
    """Return whether a master will go on without its missing slave, at the next send or sooner."""
    failover = _find_active_failover(view, master)
    if failover is None:
        return False
    return failover.may_degrade or (failover.would == "replace" and not failover.obstacle)


def takes_over(view: PairView, slave: MemberStatus) -> bool:
    """Return whether a slave that is safe to promote will replace its lost master."""
    failover = _find_active_failover(view, slave)
    if failover is None or failover.would != "takeover" or failover.barred_ms:
        return False
    # The slave of an asynchronous pair has a limit on its lag, which only its obstacle shows.
    is_sync = kept_of(slave).established.min == 2
    return failover.fitness is Fitness.ABLE and (is_sync or not failover.obstacle)


def finishes_its_proposal(view: PairView, replica: MemberStatus) -> bool:
    """Return whether a replica goes on announcing the epoch record that it has proposed (T6).

    Its `actions` do not tell, since they list an action only once that is in force. The record
    may not be on its disk yet, and then only its state shows the proposal.
    """
    failover = _find_active_failover(view, replica)
    if failover is None or replica.state is not PairState.PROPOSING:
        return False
    proposed = kept_of(replica).proposed
    if proposed is not None and (proposed.forced or proposed.is_switchover):
        return False
    return failover.would != "takeover" or takes_over(view, replica)


def renews_its_record(view: PairView, master: MemberStatus) -> bool:
    """Return whether a master will cancel an unfinished higher epoch with a record of its own."""
    failover = _find_active_failover(view, master)
    return failover is not None and failover.would == "renew"
