"""Prints the plan and safety checks of a drill, and refuses it where a safety check fails.

`drill plan` prints this text and stops, while `drill run` and `drill observe` print it before they
break anything. `what` is the drill as the catalogue defines it, and `run` has this run's servers
and options.
"""

import shlex
from collections.abc import Callable

from broker_trio.ops.drill.catalogue import FLOOD_TOPIC, Drill, seconds_of
from broker_trio.ops.drill.modes import IN_WORDS
from broker_trio.ops.drill.records import DrillRun, DrillSafetyCheck
from broker_trio.ops.drill.safety_checks import (
    CALM,
    LEARNER,
    LEDGER,
    NAMED,
    PAIR_ADDRESS,
    PROXIES,
    refused_by,
)
from broker_trio.ops.drill.wording import step_text
from broker_trio.ops.errors import SafetyRefusal


def show_plan(
    what: Drill,
    run: DrillRun,
    checks: list[DrillSafetyCheck],
    say: Callable[[str], None],
    *,
    hidden: bool = False,
) -> None:
    """Print a drill's plan. With `hidden` it omits the fault, which a person is to find."""
    if not hidden:
        say(f"{what.title}: proves that {what.proves}")
        say(f"  steps     {'; '.join(step_text(step, run) for step in what.steps)}")
        say(f"  harm      {what.harm}")
        if run.beside:
            say(f"            the fault hits the host, and so also {', '.join(run.beside)}")
        say(f"  revert    {what.revert}")
        say(f"            {by_itself(what, run)}")
        say(f"  takes     about {seconds_of(what, run.steady_s):.0f} s")
        if _waits_for_up(what, run):
            say("            plus the wait for `up` to restart the killed server (--restart-after)")
    hosts = ", ".join(f"{who} on {address}" for who, address in run.replicas.items())
    say(f"  hosts     {hosts}; nameservers {', '.join(run.nameservers)}")
    say(f"  master    {run.master or 'none'}, {run.mode} replication, {run.flush}")
    say(f"  failover  {IN_WORDS[run.failover_mode]}")
    others = f"a flood to {FLOOD_TOPIC}" if what.floods else "no other topic"
    say(f"  load      {run.rate:g} sends/s to topic {run.topic} on {run.pair}, and {others}")
    if run.proxies:
        say(f"            by gRPC through {', '.join(run.proxies)}")
    if run.pair_address:
        say(f"            through the pair's address {run.pair_address}")
    for check in checks:
        say(f"  ok       {check.name}: {check.fact}" if check.ok else f"  REFUSED  {check.fact}")


def _waits_for_up(what: Drill, run: DrillRun) -> bool:
    """Whether the drill ends a process of `up`. There, `kill` only stalls a nameserver."""
    return run.where != "fleet" and any(
        step.do == "forget" or (step.do == "kill" and step.whom in {"master", "slave"})
        for step in what.steps
    )


def by_itself(what: Drill, run: DrillRun) -> str:
    """Say whether and when the fault is undone if the drill itself does not get to that."""
    if any(step.do == "poweroff" for step in what.steps):
        return "not automatic: a host that is off cannot run a timer"
    if what.floods:
        return "if the drill dies, the flood ends with it, but its topic stays"
    return f"scheduled before the fault: it runs after {run.revert_s:.0f} s even if the drill dies"


def refuse(run: DrillRun, checks: list[DrillSafetyCheck]) -> None:
    """Raise `SafetyRefusal` if a safety check has failed, with advice for the first such check."""
    refused = refused_by(checks)
    if refused:
        text = "; ".join(check.fact for check in refused)
        hints = {
            NAMED: f"--confirm {run.cluster}",
            CALM: "broker-trio doctor",
            PROXIES: "broker-trio doctor",
            PAIR_ADDRESS: "broker-trio doctor",
            LEARNER: "broker-trio drill list",
            LEDGER: (
                f"add a nameserver on a host without a replica of {run.pair}, "
                "with the playbook site"
            ),
        }
        hint = hints.get(refused[0].name, f"broker-trio pair status {shlex.quote(run.pair)}")
        raise SafetyRefusal(text, hint)
