"""`broker-trio ledger check`: judges ledgers without a cluster; the exit code is the verdict.

Comparing the messages that were sent with those read back shows lost, duplicated and reordered
messages. An operator runs this after a fault test. ops/ledger/judge.py does the comparison, and
this file prints its `Report`. The exit codes are:

    0 pass    1 fail: a guarantee was broken    5 inconclusive: the evidence does not prove it

People get a table of the guarantees, the gaps, and the verdict. --json prints the whole report as
one document.
"""

from dataclasses import asdict
from datetime import datetime
from pathlib import Path
from typing import Final

import click
from rich.console import RenderableType
from rich.table import Table
from rich.text import Text

from broker_trio.cli.common.amounts import Amount
from broker_trio.cli.common.output import console, json_option, print_result
from broker_trio.cli.common.times import When
from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.plurals import counted
from broker_trio.ops.ledger.file import load_paths
from broker_trio.ops.ledger.judge import judge
from broker_trio.ops.ledger.report import Demands, Report

EXIT: Final = {"pass": 0, "fail": 1, "inconclusive": 5}
COLOURS: Final = {"pass": "bold green", "fail": "bold red", "inconclusive": "bold yellow"}
EXAMPLES_SHOWN: Final = 5
GAPS_SHOWN: Final = 8
NOTES_SHOWN: Final = 8


@click.command()
@click.argument(
    "files",
    nargs=-1,
    required=True,
    type=click.Path(exists=True, dir_okay=False, readable=True, path_type=Path),
)
@click.option(
    "--lost-max",
    type=click.IntRange(0),
    default=0,
    show_default=True,
    help="Number of messages that may be lost, where the mode allows loss.",
)
@click.option(
    "--rto-max",
    "rto_max_s",
    type=Amount(Quantity.SECONDS, 0),
    help="Longest gap between acknowledged sends that is allowed, in seconds.",
)
@click.option(
    "--gaps-over",
    "gap_s",
    type=Amount(Quantity.SECONDS, 0.001),
    default=1.0,
    show_default=True,
    help="Report gaps of at least this many seconds.",
)
@click.option(
    "--fault-at",
    "fault_wall_ms",
    type=When(),
    help="The time of the fault, from which recovery is measured.",
)
@json_option
def check(
    *,
    files: tuple[Path, ...],
    lost_max: int,
    rto_max_s: float | None,
    gap_s: float,
    fault_wall_ms: int | None,
    as_json: bool,
) -> None:
    """Check ledgers for losses, duplicates, reordering and outages.

    \b
    Exit codes: 0 pass, 1 a guarantee was broken, 5 inconclusive.
    """
    demands = Demands(
        lost_max=lost_max, rto_max_s=rto_max_s, gap_s=gap_s, fault_wall_ms=fault_wall_ms
    )
    report = judge(load_paths(files), demands)
    print_result(asdict(report), lambda: print_report(report), as_json=as_json)
    click.get_current_context().exit(EXIT[report.verdict])


# -- for people --------------------------------------------------------------------------------


def print_report(report: Report) -> None:
    """Print figures, guarantees and gaps. The verdict comes last, where people look first."""
    out = console()
    for part in (sums(report), promises(report), gaps_table(report)):
        if part is not None:
            out.print(part)
            out.print()
    for note in report.notes[:NOTES_SHOWN]:
        out.print(f"note: {note}", style="dim", markup=False)
    out.print(report.verdict.upper(), style=COLOURS[report.verdict])
    for reason in report.reasons:
        out.print(f"  {reason}", markup=False)


def sums(report: Report) -> RenderableType:
    """A table of the messages that were sent and read back."""
    table = Table(box=None, pad_edge=False, show_header=False)
    table.add_column(style="dim")
    table.add_column(justify="right")
    table.add_column()
    kinds = ", ".join(f"{number:,} {kind}" for kind, number in sorted(report.durability.items()))
    causes = sorted(report.causes.items(), key=lambda item: -item[1])
    why = ", ".join(f"{number:,} {cause}" for cause, number in causes[:EXAMPLES_SHOWN])
    table.add_row(
        "attempts",
        f"{report.attempts:,}",
        f"by {counted(report.writers, 'writer')}",
    )
    table.add_row("acknowledged", f"{report.acknowledged:,}", kinds)
    stored = f"{report.unknown_stored:,} of them stored"
    table.add_row("failed", f"{report.failed:,}", "refused or not sent")
    table.add_row("unknown", f"{report.unknown:,}", stored)
    if why:
        table.add_row("causes", "", why)
    others = [(report.foreign, "of other programs"), (report.other_writers, "of other ledgers")]
    others.append((report.repeated, "sent twice by the client"))
    also = ", ".join(f"{number:,} {what}" for number, what in others if number)
    table.add_row("read back", f"{report.read_back:,}", f"and {also}" if also else "")
    return table


def promises(report: Report) -> RenderableType:
    """A table of the ways to break a guarantee, with the number and the first examples of each."""
    table = Table(box=None, pad_edge=False)
    table.add_column("looked for")
    table.add_column("found", justify="right")
    table.add_column("", overflow="fold")
    for name, found in [*report.broken(), ("could not be verified", report.not_judged)]:
        shown = found.examples[:EXAMPLES_SHOWN]
        more = [f"and {found.count - len(shown):,} more"] if found.count > len(shown) else []
        style = "" if not found.count else "yellow" if found is report.not_judged else "red"
        table.add_row(
            Text(name, style=style),
            Text(f"{found.count:,}", style=style or "green"),
            Text("\n".join([*shown, *more])),
        )
    return table


def gaps_table(report: Report) -> RenderableType | None:
    """The times without any acknowledgement, longest first.

    Returns None if nothing was sent (`rto_s` is None), and only the title if no gap is as long as
    --gaps-over. An *open gap* has no acknowledgement before it, or none after it.
    """
    if report.rto_s is None:
        return None
    brokers = ", ".join(f"{name} {s:.3f} s" for name, s in sorted(report.rto_by_broker.items()))
    # `recoveries` is filled only with --fault-at. The longest gap is then the recovery time (RTO).
    what = "longest gap (RTO)" if report.recoveries else "longest gap"
    title = f"{what} {report.rto_s:.3f} s   per broker: {brokers}"
    if report.rpo_messages:
        title += f"\nlost (RPO) {report.rpo_messages:,} messages over {report.rpo_s:.3f} s"
    for recovery in report.recoveries:
        took = "never" if recovery.seconds is None else f"{recovery.seconds:.3f} s"
        title += f"\ntime to recovery after the fault: {took}"
    if not report.gaps:
        return Text(title)
    table = Table(title=title, title_justify="left", title_style="", box=None, pad_edge=False)
    for name in ("from", "seconds", "failed", "writer", "causes"):
        table.add_column(name, justify="right" if name in {"seconds", "failed"} else "left")
    for gap in report.gaps[:GAPS_SHOWN]:
        begun = datetime.fromtimestamp(gap.from_wall_ms / 1_000).astimezone()
        causes = ", ".join(f"{number} {cause}" for cause, number in sorted(gap.causes.items()))
        table.add_row(
            f"{begun:%H:%M:%S.%f}"[:-3],
            f"{gap.seconds:.3f}",
            f"{gap.failed:,}",
            gap.writer[:8],
            Text(causes + (" (open)" if gap.open else "")),
        )
    return table
