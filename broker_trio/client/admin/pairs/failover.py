"""Decides what a manual failover does: whom it fences and promotes, or why it does nothing.

`plan_failover` does no I/O. It reads the replicas' statuses (`view`) and the next action that
verdict.py recommends (an `Instruction`, whose `kind` names that action).

The playbook `failover` then runs the commands `fence` and `promote`. A fence stops all sends, so
the checks of `promote` are made here first; it can still refuse if the pair changes. A replica is
named as NAME/ID, such as `broker-a/1` (`label`). In its status, `failover.actions` are its latest
automatic actions, of which "takeover" and "handover" changed the master.
"""

from enum import Enum, auto
from typing import Final, NamedTuple

from msgspec.structs import replace

from broker_trio.client.admin.pairs.plans import plan_force, plan_promote
from broker_trio.client.admin.pairs.verdict import Instruction, find_replacement, verdict
from broker_trio.client.admin.pairs.view import (
    PairView,
    is_master_shut_off,
    kept_of,
    label,
    successor,
    who_cannot_connect,
)
from broker_trio.model.pair import MemberStatus, PairState, Risk

DISK_HANGS_MS: Final = 2_000
# The verbs for a pair that takes no sends although its slave is in sync: the master refuses them or
# has no route ("blocked"), a disk is full ("free"), or an operator has drained it ("drained").
NO_SENDS: Final = frozenset({"blocked", "free", "drained"})
# The verbs for a master that lacks the slave or the nameservers which it needs to acknowledge.
NO_ACKS: Final = frozenset({"degrade", "recover"})


class FailoverOutcome(Enum):
    PROMOTE = auto()
    NEEDLESS = auto()  # Automatic failover was faster.
    REFUSED = auto()
    UNREACHABLE = auto()


class Failover(NamedTuple):
    """The plan of a manual failover.

    `to` is the replica to promote and `fence` the one to fence, each as NAME/ID or "". `text` says
    why none is promoted or fenced.
    """

    outcome: FailoverOutcome
    to: str = ""
    fence: str = ""
    text: str = ""


def plan_failover(view: PairView, wanted: str = "", *, accept_loss: bool = False) -> Failover:
    """Plan a failover to the NAME/ID `wanted`, or else to the pair's successor.

    - NEEDLESS: the failover is done. The master of an automatic pair takes sends, and is the one
      that was named, or has taken over from a replica that is not in sync again yet.
    - REFUSED: its master needs another repair, or none; or the slave is in sync and no replica was
      named, so a switchover is the safe way; or `promote` would refuse after the fence.
    - UNREACHABLE: the replica to promote does not respond.
    - PROMOTE: otherwise. The other replica is fenced first if it responds and has itself on record
      as the master.
    """
    todo = verdict(view).instruction
    if view.master is not None and _keeps_its_master(view, todo, wanted):
        return _leave_master(view, view.master, todo, wanted)
    if todo.is_slave_in_sync and not wanted:
        return Failover(FailoverOutcome.REFUSED, text=_explain_refusal(view.broker_name, todo))
    target = view.find(wanted) if wanted else successor(view)
    # The replica to promote does not respond. Nobody is fenced, as that could leave no master.
    if target is None:
        text = f"{view.locate(wanted)} does not respond" if wanted else todo.text
        return Failover(FailoverOutcome.UNREACHABLE, text=text)
    to = label(target)
    others = [one for one in view.replicas.values() if label(one) != to]
    for other in others:
        if kept_of(other).established.master == kept_of(other).store_id:
            if refusal := _check_promotion(
                _with_fence(view, other), target, accept_loss=accept_loss
            ):
                text = f"{view.describe(target)} cannot be promoted: {refusal}.\n{_advise(todo)}"
                return Failover(FailoverOutcome.REFUSED, to, label(other), text)
            return Failover(FailoverOutcome.PROMOTE, to, fence=label(other))
    text = "unreachable: without the nameservers' lease it cannot acknowledge"
    if others:
        text = f"{view.describe(others[0])} is no master, so it is not fenced"
    return Failover(FailoverOutcome.PROMOTE, to, text=text)


def _leave_master(view: PairView, master: MemberStatus, todo: Instruction, wanted: str) -> Failover:
    """Say why an automatic pair keeps its master: the failover is done, or is no remedy."""
    name = view.broker_name
    if todo.kind in NO_SENDS | NO_ACKS or master.refusal or who_cannot_connect(view):
        text = f"{name} has a problem that a failover does not fix: {_advise(todo)}"
    elif wanted or (_has_taken_over(master) and not todo.is_slave_in_sync):
        text = f"not fenced, the pair needs no failover: {todo.text}"
        return Failover(FailoverOutcome.NEEDLESS, label(master), text=text)
    elif todo.is_slave_in_sync:
        text = _explain_refusal(name, todo)
    else:
        text = f"{name} needs no failover, as its master works: {_advise(todo)}"
    return Failover(FailoverOutcome.REFUSED, text=text)


def _with_fence(view: PairView, replica: MemberStatus) -> PairView:
    """Return the view that `promote` would get after this replica was fenced."""
    fenced = replace(replica, state=PairState.FENCED, kept=replace(kept_of(replica), fenced=True))
    return view._replace(
        replicas={at: fenced if one is replica else one for at, one in view.replicas.items()}
    )


def _check_promotion(view: PairView, target: MemberStatus, *, accept_loss: bool) -> str:
    """Return why `promote` would refuse, or ""."""
    if accept_loss:
        plan = plan_force(view, target, Risk("", "", 0))
    else:
        plan = plan_promote(view, target, one_copy=True)
    return plan.refusal if plan.refused else ""


def _advise(todo: Instruction) -> str:
    return f"{todo.text}; next: {todo.command}" if todo.command else todo.text


def _keeps_its_master(view: PairView, todo: Instruction, wanted: str) -> bool:
    """Return whether an automatic pair has a master that a failover should not fence."""
    master = view.master
    if master is None or master.failover is None or not view.is_automatic:
        return False
    # The master's disk hangs, or the other replica is silent: the failover may still be needed.
    if master.failover.disk_ms >= DISK_HANGS_MS or len(view.replicas) < 2:
        return False
    # The master has a lease, but nobody can connect to it, and its slave could replace it.
    if is_master_shut_off(view) and find_replacement(view) is not None and not wanted:
        return False
    # The operator wants the other replica, or has named none while the pair takes no sends.
    if wanted not in {"", label(master)} or (todo.kind in NO_SENDS and not wanted):
        return False
    # The master got its role automatically, or has no slave in sync that could replace it.
    return _has_taken_over(master) or not todo.is_slave_in_sync


def _has_taken_over(master: MemberStatus) -> bool:
    actions = () if master.failover is None else master.failover.actions
    return any(one.kind in {"takeover", "handover"} for one in actions)


def _explain_refusal(name: str, todo: Instruction) -> str:
    """Say why a pair whose slave is in sync is not failed over, and what it needs instead."""
    switchover = (
        f"the playbook switchover changes its master without risk (or name one: -e to={name}/ID)"
    )
    if todo.kind == "ok":
        return f"{name} needs no failover: {todo.text}; {switchover}"
    text = f"{name} has a problem: {todo.text}. Its slave is in sync, so {switchover}"
    return f"{text}; next: {todo.command}" if todo.command else text
