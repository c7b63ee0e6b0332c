"""`broker-trio group why`: prints why a consumer group gets no messages."""

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import GroupName
from broker_trio.cli.common.output import print_result
from broker_trio.cli.common.times import Delay
from broker_trio.client.admin.partial import report_problems
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.diagnosis.causes import Diagnosis, diagnosis_to_json
from broker_trio.ops.diagnosis.diagnose import diagnose
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import one_line
from broker_trio.ops.views.balances import balance_text

COLOURS = {"fail": "red", "warn": "yellow", "info": None}


@click.command()
@click.argument("name", type=GroupName())
@click.option(
    "--stuck-after",
    "stuck_s",
    type=Delay(),
    default="30s",
    show_default=True,
    help="A queue without progress for this long is stuck.",
)
@cluster_command
def why(*, name: str, stuck_s: float, target: ClusterTarget, as_json: bool) -> None:
    """Find out why the group gets no messages.

    Prints how many of the group's messages are in each state, then each cause with its evidence and
    the command to run next. A group is healthy if it acknowledges messages, or has none waiting.
    The command changes nothing, and exits with 0 only if the group is healthy.
    """
    found = run(target, lambda cluster: diagnose(cluster, target, name, stuck_s=stuck_s))
    report_problems(found.missed)
    # `print_result` would escape the colour codes of a plain line, so this is echoed.
    coloured = "\n".join(lines_of(found))
    print_result(diagnosis_to_json(found), lambda: click.echo(coloured), as_json=as_json)
    if not found.healthy:
        raise Failure(
            f"group {name} is not known to be healthy"
            if not found.problem_count
            else f"group {name} is not healthy"
        )


def lines_of(found: Diagnosis) -> list[str]:
    """Return the diagnosis as lines, without control characters from clients' texts."""
    lines = [found.summary]
    if found.healthy:
        lines.append(f"  {found.evidence}")
    lines += [f"  {one_line(balance_text(balance))}" for balance in found.balances]
    for cause in found.causes:
        lines += [
            "",
            f"{click.style(cause.level, fg=COLOURS[cause.level])}  {one_line(cause.text)}",
        ]
        lines += [f"      - {one_line(line)}" for line in cause.evidence]
        lines.append(f"      next: {one_line(cause.advice)}")
    if found.unchecked:
        lines += ["", *(one_line(f"not checked: {line}") for line in found.unchecked)]
    return lines
