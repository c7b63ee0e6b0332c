"""`broker-trio group apply`: brings consumer groups to the entries of a file."""

from functools import partial
from typing import BinaryIO

import click

from broker_trio.cli.common.applying import apply_plan, dry_run_option, read_entries, yes_option
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import BrokerName
from broker_trio.model.settings.declared_entries import read_groups
from broker_trio.ops.actions.apply.groups import plan_groups
from broker_trio.ops.connection.run import ClusterTarget


@click.command()
@click.argument("file", type=click.File("rb"))
@click.option(
    "--expect",
    "expected",
    type=BrokerName(),
    multiple=True,
    help="Fail unless this broker is registered. A dry run plans for it as a new one.",
)
@yes_option
@dry_run_option
@cluster_command
def apply(
    *,
    file: BinaryIO,
    expected: tuple[str, ...],
    yes: bool,
    dry_run: bool,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Create, change and delete the groups that FILE lists.

    FILE, or - for standard input, is JSON or YAML, and lists groups as `groups_of_consumers` in an
    inventory does. Other groups are left alone, and a paused group stays paused. If a change would
    lose more than its entry accepts, no change is made.
    """
    entries = read_entries(file, "group", read_groups)
    plan = partial(plan_groups, entries=entries, expected=expected, dry_run=dry_run)
    apply_plan(target, plan, yes=yes, dry_run=dry_run, as_json=as_json)
