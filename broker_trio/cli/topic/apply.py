"""`broker-trio topic apply`: brings topics to the entries of a file."""

import re
from functools import partial
from typing import BinaryIO

import click

from broker_trio.cli.common.applying import apply_plan, dry_run_option, read_entries, yes_option
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.model.settings.declared_entries import read_topics
from broker_trio.model.settings.placement import BrokerRetention
from broker_trio.ops.actions.apply.topics import plan_topics
from broker_trio.ops.connection.run import ClusterTarget


def read_expected(text: str) -> tuple[str, BrokerRetention]:
    """Raises `ValueError`."""
    found = re.fullmatch(r"([^:]+):([0-9]+)(:reserved)?", text)
    if found is None:
        raise ValueError(f"{text!r} is not like broker-a:72 or archive:720:reserved")
    return found[1], BrokerRetention(int(found[2]), is_reserved=bool(found[3]))


def check_expected(text: str) -> str:
    """Keep the text, so that advice can repeat the command. Raises `ValueError`."""
    read_expected(text)
    return text


@click.command()
@click.argument("file", type=click.File("rb"))
@click.option(
    "--expect",
    "expected",
    type=check_expected,
    multiple=True,
    metavar="BROKER:HOURS[:reserved]",
    help="Fail unless this broker is registered. A dry run plans for it as a new one, with this "
    "retention.",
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
    """Create, change and delete the topics that FILE lists.

    FILE, or - for standard input, is JSON or YAML, and lists topics as `topics` in an inventory
    does. Other topics are left alone. If a change would lose more than its entry accepts, no change
    is made.
    """
    entries = read_entries(file, "topic", read_topics)
    plan = partial(
        plan_topics, entries=entries, expected=dict(map(read_expected, expected)), dry_run=dry_run
    )
    apply_plan(target, plan, yes=yes, dry_run=dry_run, as_json=as_json)
