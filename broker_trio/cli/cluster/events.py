"""`broker-trio events` prints the timeline of all servers, and `record-run` adds to it.

Each server keeps a log of its notable events, such as starts, failovers and administrative changes.
The command merges those logs by time. The playbooks call `record-run` to enter their own runs.
"""

from typing import Final

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.output import print_result
from broker_trio.cli.common.times import When
from broker_trio.client.admin.partial import qualify
from broker_trio.ops.actions.runs import report_run
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.text import one_line, time_text
from broker_trio.ops.views.events import (
    TimelineRow,
    merge_timelines,
    read_whole_timelines,
    timeline_to_json,
)
from broker_trio.wire.events import EVENT_KINDS, RUN_KINDS, RecordRunRequestHeader

CHANGES_SHOWN: Final = 4


@click.command()
@click.option(
    "--since",
    "since_ms",
    type=When(),
    default="24h",
    show_default=True,
    help="Only events since this time: 10m (ago), 2026-11-23T09:00, or Unix milliseconds.",
)
@click.option(
    "--kind",
    "kinds",
    type=click.Choice(EVENT_KINDS),
    multiple=True,
    help="Only this kind; may be repeated.",
)
@cluster_command
def events(*, since_ms: int, kinds: tuple[str, ...], target: ClusterTarget, as_json: bool) -> None:
    """Show what happened at all servers, the oldest event first.

    Starts and exits, failovers, repairs, deletions for space, runs of playbooks and drills, and
    administrative changes. --json has every value before and after.
    """
    servers = run(target, lambda cluster: read_whole_timelines(cluster, since_ms))
    rows = [row for row in merge_timelines(servers) if not kinds or row.event.kind in kinds]
    if as_json:
        print_result({"since_ms": since_ms, **timeline_to_json(rows, servers)}, as_json=True)
        return
    for row in rows:
        _print_row(row)
    if not rows:
        click.echo(qualify("no events in this time"))


def _print_row(row: TimelineRow) -> None:
    """One line, for grep, and the changed values below it."""
    head = f"{time_text(row.event.at_ms, 'seconds')}  {row.event.kind:<8}  "
    text = f"{', '.join(row.list_servers())}: {row.describe_event()}"
    if sender := row.describe_sender():
        text += f", by {sender}"
    click.echo(one_line(head + text))
    if changes := row.describe_changes(CHANGES_SHOWN):
        click.echo(" " * len(head) + one_line("  " + ", ".join(changes)))


@click.command("record-run")
@click.argument("kind", type=click.Choice(RUN_KINDS))
@click.argument("text")
@click.option("--operator", default="", help="Who started the run.")
@click.option("--run-id", help="An id of the run. Identical lines with the same id are shown once.")
@cluster_command
def record_run(
    *, kind: str, text: str, operator: str, run_id: str | None, target: ClusterTarget, as_json: bool
) -> None:
    """Add a line about a playbook or a drill to the timeline of `events`.

    The playbooks run this command themselves. It succeeds if at least one nameserver has recorded
    the line.
    """
    header = RecordRunRequestHeader(
        kind=kind, text=one_line(text), operator=one_line(operator), operation_id=run_id
    )
    addresses = run(target, lambda cluster: report_run(cluster, header), changes=True)
    print_result({"nameservers": addresses}, f"recorded at {', '.join(addresses)}", as_json=as_json)
