"""`broker-trio transaction`: lists undecided transactions, and resumes or decides given-up ones."""

from typing import Final

import click
import msgspec

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.confirmation import Confirmation, confirmed_command
from broker_trio.cli.common.output import Styled, print_result, print_table
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import ClientError
from broker_trio.ops.actions.transactions import apply_decision, plan_decision
from broker_trio.ops.connection.advice import failure_after, next_command
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import span_text
from broker_trio.ops.views.pending import undecided_of

COLUMNS: Final = ("message id", "broker", "topic", "producer group", "age", "checks", "state")


@click.group()
def transaction() -> None:
    """List undecided transactions, and resume or decide those that producers do not.

    A broker gives up on a transaction once producers have responded "unknown" to
    transactions.checks_max checks. After as many checks without a response it is orphaned, and the
    checks go on.
    """


@transaction.command("list")
@click.option("--group", help="Only those of this producer group.")
@cluster_command
def list_undecided(*, group: str | None, target: ClusterTarget, as_json: bool) -> None:
    """List the undecided transactions, the oldest first."""
    found, problems = run(target, lambda cluster: undecided_of(cluster, group))
    rows = [
        (
            one.message_id,
            one.broker_name,
            one.topic,
            one.producer_group,
            span_text(one.age_ms / 1_000),
            one.checks,
            one.state if one.state == "open" else Styled(one.state, "warn"),
        )
        for one in found
    ]
    empty = "no undecided transactions" + (f" of producer group {group}" if group else "")
    print_result(
        {"transactions": list(map(msgspec.structs.asdict, found)), "problems": problems},
        lambda: print_table("", COLUMNS, rows, empty=empty),
        as_json=as_json,
    )


@transaction.command()
@click.argument("group")
@click.option("--id", "message_id", help="Only the one with this message id.")
@cluster_command
def resume(*, group: str, message_id: str | None, target: ClusterTarget, as_json: bool) -> None:
    """Have the given-up transactions of a GROUP checked again."""

    async def work(cluster: Cluster) -> None:
        transactions = cluster.admin.transactions
        resumed = list[str]()
        asked = await transactions.undecided(group)
        try:
            for each in asked.answers.values():
                for one in each.transactions:
                    if one.given_up and message_id in {None, one.message_id}:
                        await transactions.resume(one)
                        resumed.append(one.message_id)
        except ClientError as error:
            raise failure_after(error, target, f"resumed so far: {len(resumed)}") from error
        if message_id is not None and not resumed:
            asked.raise_first_error()
            raise Failure(
                f"{message_id!r} is not among the given-up transactions of {group!r}",
                next_command("broker-trio transaction list", target),
            )
        print_result({"resumed": resumed}, f"resumed {len(resumed)}", as_json=as_json)

    run(target, work)


@transaction.command()
@click.argument("message_id")
@confirmed_command
def commit(*, message_id: str, confirmation: Confirmation) -> None:
    """Deliver the message of a given-up or orphaned transaction."""
    _decide(message_id, confirmation, commits=True)


@transaction.command()
@click.argument("message_id")
@confirmed_command
def rollback(*, message_id: str, confirmation: Confirmation) -> None:
    """Discard the message of a given-up or orphaned transaction."""
    _decide(message_id, confirmation, commits=False)


def _decide(message_id: str, confirmation: Confirmation, *, commits: bool) -> None:
    target = confirmation.target
    plan = run(target, lambda cluster: plan_decision(cluster, target, message_id, commit=commits))
    confirmation.ask(f"nothing done yet: {plan.text}", plan.tree)
    if confirmation.dry_run:
        confirmation.print_result(plan.tree, None, plan.text)
        return
    line = run(target, lambda cluster: apply_decision(cluster, plan), changes=True)
    confirmation.print_result(plan.tree, None, line)
