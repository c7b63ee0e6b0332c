"""Renders the report of a drill as one HTML page without other files, to mail and to keep.

First the responses for a person at 3 a.m.: did it hold, how long did it take, what was lost.
Then the times of all events, drawn and as a table, the demands, and the settings with which to
repeat it.
"""

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import cache
from typing import NamedTuple

import jinja2

from broker_trio.ops.drill.compare import FigureChange
from broker_trio.ops.drill.modes import IN_WORDS, drill_of
from broker_trio.ops.drill.plot import Plot
from broker_trio.ops.drill.records import DrillRun
from broker_trio.ops.drill.report import (
    DECISION_HEAD,
    alert_rows,
    decision_rows,
    fault_text,
    who_decided,
)
from broker_trio.ops.drill.safety_checks import CALM, UNASKED
from broker_trio.ops.drill.series import Series
from broker_trio.ops.drill.timeline import in_order_of_time
from broker_trio.ops.drill.verdict import DrillOutcome


class ReportTile(NamedTuple):
    """A figure at the top of the page; `is_good` is None where it is neither good nor bad."""

    name: str
    value: str
    is_good: bool | None = None


def page(
    run: DrillRun, outcome: DrillOutcome, series: Series | None, changes: Sequence[FigureChange]
) -> str:
    """The whole page. `series` None: there was no fault, and so there is no plot."""
    return _load_template().render(
        run=run,
        drill=drill_of(run),
        failover=IN_WORDS[run.takeover],
        fault=fault_text(run),
        outcome=outcome,
        sentence=in_a_sentence(outcome),
        tiles=_tiles(outcome),
        series=series,
        svg="" if series is None else Plot(series, outcome.moments).svg(),
        decision_head=DECISION_HEAD,
        decisions=decision_rows(outcome),
        moments=in_order_of_time(outcome.moments),
        changes=changes,
        checks=sorted(outcome.checks, key=lambda check: (check.ok is True, check.ok is None)),
        alerts=[] if outcome.moments[0].at_ms is None else alert_rows(outcome),
        no_alerts=_describe_missing_alerts(run, outcome),
    )


@cache
def _load_template() -> jinja2.Template:
    """It escapes every value, but for the plot, which has escaped its own texts."""
    templates = jinja2.Environment(
        loader=jinja2.PackageLoader("broker_trio.ops.drill"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    templates.filters.update(date=_date_text, clock=_clock_text, number="{:,}".format)
    return templates.get_template("report.html")


def _date_text(ms: int) -> str:
    return f"{datetime.fromtimestamp(ms / 1_000, UTC):%Y-%m-%d %H:%M:%S} UTC"


def _clock_text(ms: int) -> str:
    return f"{datetime.fromtimestamp(ms / 1_000, UTC):%H:%M:%S.%f}"[:-3]


def in_a_sentence(outcome: DrillOutcome) -> str:
    """The result in a sentence, and in a second one what the pair decided."""
    ledger = outcome.ledger
    zero = outcome.moments[0].at_ms
    healthy = outcome.moments[8].at_ms
    if zero is None:
        return "No fault was injected, so nothing was proved."
    lost = ledger.lost.count
    parts = [
        f"{lost:,} acknowledged messages were lost" if lost
        else f"None of {ledger.acknowledged:,} acknowledged messages was lost",
    ]  # fmt: skip
    if outcome.moments[1].at_ms is None:
        parts.append("no send failed")
    elif outcome.rto_s is None:
        parts.append("sends never recovered")
    else:
        parts.append(f"sends recovered {outcome.rto_s:.1f} s after the fault")
    if healthy is not None:
        parts.append(f"the pair was healthy after {(healthy - zero) / 1000:.0f} s")
    else:
        parts.append("the pair did not become healthy again")
    return ". ".join(filter(None, ("; ".join(parts), who_decided(outcome)))) + "."


def seconds(value: float | None) -> str:
    """A duration as text; a dash for none."""
    return "–" if value is None else f"{value:.2f} s"


def _tiles(outcome: DrillOutcome) -> list[ReportTile]:
    ledger = outcome.ledger
    tiles = [
        ReportTile("acknowledged but lost (RPO)", f"{ledger.lost.count:,}", not ledger.lost.count),
        ReportTile("time to recovery (RTO)", seconds(outcome.rto_s)),
    ]
    if outcome.person_s is not None:
        tiles.append(ReportTile("until the operator acted", seconds(outcome.person_s)))
        tiles.append(ReportTile("hints given", f"{outcome.hints}"))
    if any(check.name == "recovery after the healing" for check in outcome.checks):
        tiles.append(ReportTile("recovery after the revert", seconds(outcome.after_heal_s)))
    doubled = ledger.duplicated.count
    disordered = ledger.out_of_order.count
    return [
        *tiles,
        ReportTile("longest without an acknowledgement", seconds(outcome.gap_s)),
        ReportTile(
            "stored twice / out of order", f"{doubled:,} / {disordered:,}", not doubled + disordered
        ),
        ReportTile("acknowledged sends", f"{ledger.acknowledged:,}"),
        ReportTile("refused or not sent", f"{ledger.failed:,}"),
        ReportTile("unknown, some stored", f"{ledger.unknown:,} / {ledger.unknown_stored:,}"),
    ]


def _describe_missing_alerts(run: DrillRun, outcome: DrillOutcome) -> str:
    """The text where no alert fired, or where Prometheus did not respond."""
    if outcome.alerts_missed:
        return "Prometheus was not always reachable, so it is unknown which alerts fired."
    asked = any(check.name == CALM and check.fact != UNASKED for check in run.guards)
    return "None fired." if asked else "Not monitored: no Prometheus was given."
