"""`broker-trio group pause|resume`: stops and restarts the deliveries to a consumer group."""

import click

from broker_trio.cli.common.confirmation import Confirmation, confirmed_command
from broker_trio.cli.common.names import GroupName
from broker_trio.cli.common.output import print_result
from broker_trio.ops.actions.pauses import apply_pause, plan_pause
from broker_trio.ops.connection.run import run


@click.command()
@click.argument("name", type=GroupName())
@confirmed_command
def pause(*, name: str, confirmation: Confirmation) -> None:
    """Stop delivering to the group until `resume`.

    Its consumers stay connected and get no errors, and its messages wait.
    """
    _set_paused(name, confirmation, paused=True)


@click.command()
@click.argument("name", type=GroupName())
@confirmed_command
def resume(*, name: str, confirmation: Confirmation) -> None:
    """Resume delivery to a paused group."""
    _set_paused(name, confirmation, paused=False)


def _set_paused(name: str, confirmation: Confirmation, *, paused: bool) -> None:
    target = confirmation.target
    plan = run(target, lambda cluster: plan_pause(cluster, target, name, paused=paused))
    if paused:
        confirmation.ask(f"nothing done yet: {plan.text}", plan.tree)
    if confirmation.dry_run:
        confirmation.print_result(plan.tree, None, plan.text)
        return
    result = run(target, lambda cluster: apply_pause(cluster, target, plan), changes=True)
    print_result(result.tree, *result.lines, as_json=confirmation.as_json)
