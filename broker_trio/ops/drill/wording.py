"""Puts the servers, steps, actions and times of a drill into words. Pure.

A drill's printed plan, its lines of progress and its reports all use these texts, so that they
agree. A `Step` is an action (`do`) with a target (`whom`), such as "kill" and "master". `DrillRun`
says which servers these are in this run, and whether they are on real hosts or in a local cluster
of `broker-trio up`.
"""

from typing import Final

from broker_trio.model.names import replica_on_host
from broker_trio.ops.drill.catalogue import CANARY_ALERT, Do, Step
from broker_trio.ops.drill.records import DrillRun, whom

# By a step's action. {} stands for its targets.
STEP_TEXTS: Final[dict[Do, str]] = {
    "kill": "kill {}",
    "poweroff": "power off the host of {}",
    "cut": "cut {} off from the other replica",
    "mute": "cut the host of {} off from the nameservers",
    "isolate": "cut the host of {} off from the network",
    "fill": "fill the disk of {}",
    "slow": "slow down the disk of {}",
    "stall": "freeze {}",
    "forget": "restart {} without its data",
    "key": "restart {} with a wrong key",
    "hang": "freeze the disk of {}",
    "restart": "restart {}",
    "corrupt": "damage one message on the disk of {}",
    "block": "block all clients of {}",
    "readonly": "make the disk of {} read-only",
    "flood": "flood {} with messages for {seconds:g} s",
    "shut": "block all ports of {}",
    "await": "wait until {} acts by itself",
    "step_in": "wait until {} is in sync and could take over",
    "hold": "wait {seconds:g} s",
    "heal": "revert the fault",
    "whole": "wait until both replicas are in sync",
    "promote": "promote {}",
    "refused": "try to promote {}",
    "switchover": "switch over to {}",
    "degrade": "let {} run degraded",
    "start": "resume {}",
    "verify": "verify the copy of a message at {}",
    "repair": "let {} repair the message",
    "page": f"wait for the alert {CANARY_ALERT}",
}
# By an action that a replica took by itself. An epoch record says who is master and in sync.
AUTOMATIC_TEXTS: Final = {
    "takeover": "started an automatic failover",
    "handover": "started an automatic switchover",
    "degrade": "went on with one copy of each message",
    "replace": "dropped its slave for the learner",
    "restore": "went back to two copies",
    "renew": "renewed its epoch record",
}


def seconds_text(seconds: float) -> str:
    """Format a duration. All have the same precision, so that equal ones look equal."""
    return f"{seconds:.2f} s"


def since_fault_text(at_ms: int, fault_ms: int) -> str:
    return f"{(at_ms - fault_ms) / 1_000:+.2f} s"


def replica_text(who: str, run: DrillRun) -> str:
    """Return a replica's name with its host, as in `broker-a/1 on mq-2`. Other names stay."""
    return replica_on_host(who, run.replicas[who]) if who in run.replicas else who


def step_text(step: Step, run: DrillRun) -> str:
    """Describe a step as a command. "Master" and "slave" are the roles before the drill."""
    targets = whom(step, run)
    if step.whom in {"master", "slave", "learner"}:
        subject = f"the {step.whom} {replica_text(targets[0], run)}".rstrip()
    elif step.whom == "proxy":
        subject = " ".join(["the proxy", *targets])
    else:
        subject = f"the nameserver{'' if len(targets) == 1 else 's'} {' and '.join(targets)}"
    # In a local cluster, a step that kills a nameserver freezes it instead, and is worded so.
    # `broker-trio up` would restart a killed one at once.
    is_frozen = step.do == "kill" and run.where != "fleet" and set(targets) & set(run.nameservers)
    return STEP_TEXTS["stall" if is_frozen else step.do].format(subject, seconds=step.seconds)


def automatic_action_text(who: str, kind: str, why: str, run: DrillRun) -> str:
    """Describe an action that a replica took by itself."""
    return f"{replica_text(who, run)} {AUTOMATIC_TEXTS.get(kind, kind)}, because {why}"
