"""Prints the plan of a command such as `promote`, asks for confirmation, and runs the plan.

An operator's commands that change a pair (`promote`, `switchover`, `degrade`, `fence` and so on, in
command.py) all end in `carry_out`, which goes this way:

    poll ─▶ plan ─▶ print ─┬─ nothing left to do, or --dry-run ─▶ 0
                           ├─ a check refuses, or no is typed ──▶ 3
                           └─ yes ─▶ actions ─▶ watched ─▶ 0 or 5

The command first polls the pair's replicas and the nameservers; their statuses are a `PairView`.
From that it builds a *plan*: safety checks, the steps to take, and what may be lost.

The numbers are exit codes. 5 says that the action was requested and is not in force yet: run the
same command again.
"""

import shlex
from collections.abc import Callable
from dataclasses import dataclass

import click

from broker_trio.cli.common.confirmation import ask_yes, typed_again
from broker_trio.cli.common.output import print_json
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.pairs.pairs import NotInForce, PairOrderRefused
from broker_trio.client.admin.pairs.plans import PairPlan
from broker_trio.client.admin.pairs.verdict import verdict as judge_pair
from broker_trio.client.admin.pairs.view import PairView, is_master_shut_off
from broker_trio.model.pair import MemberStatus, state_text
from broker_trio.ops.connection.advice import nameserver_option, next_command, require_known_pair
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure, NobodyReached, OutcomeUnknown, SafetyRefusal


@dataclass(frozen=True, slots=True)
class How:
    """Holds the options that all pair commands share."""

    target: ClusterTarget
    as_json: bool
    dry_run: bool
    yes: bool
    wait_s: float  # limit for a pair that is almost ready, and for each step
    replicas: tuple[str, ...]  # addresses of replicas that the nameservers do not list

    def say(self, plan: object, verdict: str, text: str, **more: object) -> None:
        """Print how the command ended: `text`, or with `--json` all the rest.

        `verdict` is "already" (nothing to do), "planned" (a dry run) or "done".
        """
        if self.as_json:
            print_json({"verdict": verdict, "plan": plan, **more})
        else:
            click.echo(text)

    def ask(self) -> None:
        """Ask for confirmation. Without it, raises `SafetyRefusal`, which advises `--yes`."""
        if self.yes:
            return
        if self.as_json:
            raise click.UsageError("--json cannot ask for confirmation: add --yes or --dry-run")
        if not ask_yes("Do it?", err=False):
            raise SafetyRefusal("nothing was done", next_command(typed_again("--yes"), self.target))


def find(view: PairView, wanted: str) -> MemberStatus:
    """Return the replica with this NAME/ID or host:port. Raises `NobodyReached`."""
    status = view.find(wanted)
    if status is not None:
        return status
    # The master runs, but the other servers cannot reach it. Advise as `pair status` would.
    if is_master_shut_off(view):
        todo = judge_pair(view).instruction
        advice = todo.command or f"broker-trio pair status {shlex.quote(view.broker_name)}"
        raise NobodyReached(f"no status of {wanted}: {todo.text}", advice)
    why = "; ".join(f"{address}: {text}" for address, text in sorted(view.silent.items()))
    known = ", ".join(f"{view.broker_name}/{s.replica_id}" for s in view.replicas.values())
    text = f"no status of {wanted}; responded: {known or 'nobody'}"
    raise NobodyReached(text + (f"; silent: {why}" if why else ""), "--replica HOST:PORT")


async def _make_plan(
    cluster: Cluster, how: How, name: str, build: Callable[[PairView], PairPlan], needs_both: bool
) -> PairPlan:
    def show_wait(refused: PairPlan) -> None:
        if not how.as_json:
            click.echo(f"waiting: {refused.refusal}", err=True)

    def build_if_known(view: PairView) -> PairPlan:
        require_known_pair(view, nameserver_option(how.target))
        return build(view)

    async def plan_within(within_s: float | None) -> PairPlan:
        return await cluster.admin.pairs.plan(
            name,
            build_if_known,
            replicas=how.replicas,
            wait_s=how.wait_s,
            on_wait=show_wait,
            within_s=within_s,
        )

    if needs_both:
        return await plan_within(cluster.calls.timeout_s)
    try:
        return await plan_within(None)
    except NobodyReached:
        return await plan_within(cluster.calls.timeout_s)


def carry_out(
    how: How, name: str, build: Callable[[PairView], PairPlan], *, needs_both: bool = False
) -> None:
    """Plan, print, confirm and run a command. Raises a `Failure` with the exit code.

    `build` makes the plan from the statuses of the pair with the broker name `name`.
    A command that `needs_both` replicas waits for a slow one. A failover waits only if the
    replica that it names is slow.
    """
    plan = run(how.target, lambda cluster: _make_plan(cluster, how, name, build, needs_both))
    if not how.as_json:
        show(plan)
    if plan.already:
        how.say(plan, "already", f"nothing to do: {plan.target} is already in that state")
        return
    if plan.refused:
        if how.as_json:
            print_json({"verdict": "refused", "plan": plan})
        raise SafetyRefusal(f"{_name_plan(plan)}: {plan.refusal}", plan.next)
    if how.dry_run:
        how.say(plan, "planned", "dry run: nothing was done")
        return
    how.ask()
    if not how.yes:  # The pair may have changed while the prompt was waiting.
        now = run(how.target, lambda cluster: _make_plan(cluster, how, name, build, needs_both))
        if now.refused:
            raise SafetyRefusal(f"{_name_plan(now)}: {now.refusal}", now.next)
    status = run(how.target, lambda cluster: _execute_plan(cluster, how, plan), changes=True)
    how.say(plan, "done", f"done: {plan.target} is {state_text(status.state)}", status=status)


def _name_plan(plan: PairPlan) -> str:
    # As JSON, a plan keeps the name that the command was released with.
    command = "undegrade" if plan.command == "restore" else plan.command
    return f"{command} {plan.target}"


def show(plan: PairPlan) -> None:
    """Print what the plan checks, does, and may lose."""
    click.echo(_name_plan(plan))
    for check in plan.safety_checks:
        click.echo(f"  {'ok     ' if check.ok else 'refused'}  {check.text}")
    for number, step in enumerate(plan.steps, 1):
        click.echo(f"  step {number}   {step.text}")
    for note in plan.notes:
        click.echo(f"  note     {note}")
    if plan.steps:
        click.echo(f"  lost     {plan.loss}")


async def _execute_plan(cluster: Cluster, how: How, plan: PairPlan) -> MemberStatus:
    try:
        status = await cluster.admin.pairs.carry_out(plan, wait_s=how.wait_s)
    except PairOrderRefused as error:
        kind = Failure if error.changed else SafetyRefusal
        raise kind(str(error), plan.next) from error
    except NotInForce as error:
        raise OutcomeUnknown(str(error), "run the same command again; it resumes") from error
    assert status is not None, "a plan that is carried out has steps"
    return status
