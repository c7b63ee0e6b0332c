"""Renders the report of a drill as one HTML page without other files, to mail and to keep.

When a drill has been judged, run/directories.py saves this page, from templates/report.html, in the
drill's directory.

The page begins with what a manager asks: what was tested, what happened, and whether it passed. The
plot, the timeline and the checks follow, and last the details with which an engineer can repeat it.
"""

from collections.abc import Sequence
from functools import cache

import jinja2

from broker_trio.ops.drill import story
from broker_trio.ops.drill.compare import FigureChange
from broker_trio.ops.drill.modes import drill_of
from broker_trio.ops.drill.plot import Plot
from broker_trio.ops.drill.records import DrillRun
from broker_trio.ops.drill.safety_checks import CALM, UNASKED
from broker_trio.ops.drill.series import Series
from broker_trio.ops.drill.verdict import DrillOutcome
from broker_trio.ops.drill.wording import replica_text, seconds_text, since_fault_text


def page(
    run: DrillRun, outcome: DrillOutcome, series: Series | None, changes: Sequence[FigureChange]
) -> str:
    """Render the page from the drill's plan (`run`) and its verdict and figures (`outcome`).

    `series` is the plot's data, and None if no fault was injected. `changes` compares this run with
    the last one.
    """
    return _load_template().render(
        run=run,
        drill=drill_of(run),
        outcome=outcome,
        setting=story.describe_setting(run),
        story=story.write_story(run, outcome),
        figures=story.list_figures(outcome),
        origin=story.describe_origin(outcome),
        svg="" if series is None else Plot(series, outcome.shown_moments).svg(),
        events=story.list_events(run, outcome),
        about_alerts=_describe_alerts(run, outcome),
        checks=story.sort_checks(outcome),
        changes=changes,
        terms=story.TERMS,
        unasked=UNASKED,
    )


@cache
def _load_template() -> jinja2.Template:
    """Load the template. It escapes every value but the plot, which escapes its own texts."""
    templates = jinja2.Environment(
        loader=jinja2.PackageLoader("broker_trio.ops.drill"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    templates.filters.update(
        number="{:,}".format, seconds=seconds_text, since=since_fault_text, replica=replica_text
    )
    return templates.get_template("report.html")


def _describe_alerts(run: DrillRun, outcome: DrillOutcome) -> str:
    """Say why the timeline has no alerts, or may lack some."""
    if outcome.alerts_missed:
        return "Prometheus was not always reachable, so it is unknown which alerts fired."
    if outcome.alerts:
        return ""
    # Of the safety checks before the drill, `CALM` is the one about firing alerts, and
    # its fact is `UNASKED` if no Prometheus was given.
    asked = any(check.name == CALM and check.fact != UNASKED for check in run.safety_checks)
    return "No alert fired." if asked else "Alerts were not watched: no Prometheus was given."
