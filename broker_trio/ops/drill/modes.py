"""Adapts a drill's steps and requirements to its pair's kind of failover. No I/O.

catalogue.py has each drill's steps for manual failover. `mode_of` is called before a drill begins,
and `drill_of` wherever its steps or requirements are needed. A run has one of three modes, which is
stored as `DrillRun.failover_mode`:

manual   the pair does not act by itself, so the drill runs an operator's commands
auto     the drill only breaks and heals, and demands the action that the pair must take by itself
paused   the pair is automatic, but is paused for the drill, which then runs as a manual one

In mode `auto`, `Drill.automatic` names the action that is demanded: "takeover" (the slave promotes
itself), "handover" (a switchover that the master asks for) or "degrade" (the master acknowledges
with one copy). The step `await` waits for a replica to act. Unless `run.may_degrade`, no replica
may run degraded by itself, so sends recover only after the fault is healed.
"""

from dataclasses import replace
from typing import Final

from broker_trio.client.admin.pairs.view import PairView
from broker_trio.ops.drill.catalogue import BY_NAME, Drill, Step
from broker_trio.ops.drill.records import DrillMode, DrillRun

RTO_MAX_S: Final = 15.0  # limit from the fault until sends recover
AFTER_HEAL_MAX_S: Final = 60.0  # limit from the revert until sends recover
IN_WORDS: Final[dict[DrillMode, str]] = {
    "manual": "manual failover",
    "auto": "automatic failover",
    "paused": "automatic failover, paused for the drill",
}


def mode_of(drill: Drill, view: PairView, *, human: bool) -> DrillMode:
    """Return the drill's mode, which decides whether the pair or a command fails over.

    Automatic failover is paused for a practice drill, in which an operator must act (`human`), and
    for a drill that tests what happens without it (`by_hand`). An asynchronous pair is paused too,
    because its status does not say whether it would take over.
    """
    if not view.is_automatic:
        return "manual"
    is_async = any(status.mode == "async" for status in view.replicas.values())
    return "paused" if human or drill.by_hand or is_async else "auto"


def drill_of(run: DrillRun) -> Drill:
    """Return the drill with its steps and requirements adapted to this run's mode.

    The catalogue's steps stay if the mode is not `auto`, if the drill demands no action, or if it
    demands "degrade" of a pair that may not run degraded. Otherwise the operator's commands are
    removed, and the first step, the fault, is followed by:

    - "handover": no wait, because the master switches over during the fault's own steps. A rolling
      restart of three replicas begins with the learner.
    - "degrade": a wait for the master to act. Sends must recover within `RTO_MAX_S`.
    - "takeover": a wait for the slave to act. Sends must recover within `RTO_MAX_S`, or, if the new
      master may not run degraded, within `AFTER_HEAL_MAX_S` of the revert.
    """
    drill = BY_NAME[run.drill]
    if run.failover_mode != "auto" or (drill.automatic == "degrade" and not run.may_degrade):
        return replace(drill, automatic=None)
    if drill.automatic is None:
        return drill
    if drill.learner:  # It has no manual form, so its steps are those for automatic failover.
        return drill if run.may_degrade else _refuse_sends_until_healed(drill)
    first, *rest = (step for step in drill.steps if step.do not in {"promote", "switchover"})
    if drill.automatic == "handover":
        if run.learner and first.do == "restart":
            return replace(drill, steps=(Step("restart", "learner"), Step("whole"), first, *rest))
        return replace(drill, steps=(first, *rest))
    if drill.automatic == "degrade":
        return replace(
            drill, steps=(first, Step("await", "master"), *rest),
            rto_max_s=RTO_MAX_S, after_heal_max_s=None,
            proves="the master runs degraded, and the slave does not take over",
            harm="sends to this pair wait a few seconds; then one copy until the partition heals",
        )  # fmt: skip
    drill = replace(drill, steps=(first, Step("await", "slave"), *rest))
    if run.may_degrade or run.learner:
        return replace(drill, rto_max_s=RTO_MAX_S)
    return _refuse_sends_until_healed(drill)


def successor_of(drill: Drill, run: DrillRun) -> str:
    """Return the last new master: the learner if the drill also stops the slave, else the slave."""
    hits_slave = any(step.whom == "slave" for step in drill.faults)
    return run.learner if run.learner and hits_slave else run.slave


def _refuse_sends_until_healed(drill: Drill) -> Drill:
    harm = 'sends to this pair fail until both replicas are back, because it has alone = "refuse"'
    return replace(
        drill, rto_max_s=None, gap_max_s=None, after_heal_max_s=AFTER_HEAL_MAX_S, harm=harm
    )
