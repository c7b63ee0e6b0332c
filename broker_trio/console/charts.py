"""Lays out the charts of rate and lag for the last hour. templates/charts.html draws them as SVG.

The pages of the cluster, of a topic and of a group show them. The figures come from the brokers,
which record them each minute: the console has no account of its own with which to collect any.
"""

import math
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Final, NamedTuple

from broker_trio.client.admin.partial import allow_partial
from broker_trio.console.render import number
from broker_trio.console.visit import Visit
from broker_trio.ops.text import now_ms, time_text
from broker_trio.ops.views.events import TimelineRow, list_gaps, merge_timelines, read_timelines
from broker_trio.ops.views.history import ClusterMinute, read_history
from broker_trio.wire.history import MINUTES, MinuteFigures, Subject

MINUTE_WIDTH: Final = 10  # in the units of the SVG, which the page stretches
WIDTH: Final = MINUTES * MINUTE_WIDTH
HEIGHT: Final = 100
ROUND_TOPS: Final = (1, 2, 4, 6, 8, 10)  # their halves are round too
RATE_TOP_MIN: Final = 0.2
LAG_TOP_MIN: Final = 10
EVENTS_WAIT_S: Final = 0.5  # A silent server must not hold up the page for its marks.
MARK_LINES_MAX: Final = 8
INCIDENTS: Final = frozenset({"exit", "failover", "repair", "loss", "space"})
UNITS: Final = ((1e9, "G"), (1e6, "M"), (1e3, "k"))


class ChartSeries(NamedTuple):
    """One of a minute's figures. `style` is its class in charts.css."""

    label: str
    style: str
    read: Callable[[MinuteFigures], float]


IN: Final = ChartSeries("In", "in", lambda figures: figures.in_per_s)
CONSUMED: Final = ChartSeries("Consumed", "consumed", lambda figures: figures.consumed_per_s)
WAITING: Final = ChartSeries("Waiting", "waiting", lambda figures: round(figures.lag))


class ChartLine(NamedTuple):
    """A series as it is drawn, with its SVG path."""

    label: str
    style: str
    path: str
    newest: float
    highest: float


class ChartColumn(NamedTuple):
    """The strip of one minute, which shows `text` under the pointer."""

    left: int
    text: str
    is_partial: bool


class ChartMark(NamedTuple):
    """The events of one minute, which `text` lists under the pointer."""

    x: int
    text: str
    is_incident: bool


class HourChart(NamedTuple):
    """One chart of the last hour, ready to be drawn.

    `ticks` labels the top, the middle and the bottom.
    """

    title: str
    ticks: list[str]
    lines: list[ChartLine]
    columns: list[ChartColumn]


class HourCharts(NamedTuple):
    """The charts of a page; none before the first minute. `lacks`: brokers that miss minutes."""

    charts: list[HourChart]
    lacks: list[str]
    problems: dict[str, str]
    marks: Sequence[ChartMark] = ()
    marks_lack: Sequence[str] = ()  # the servers of which events are missing
    width: int = WIDTH
    height: int = HEIGHT
    minute_width: int = MINUTE_WIDTH


async def draw_charts(visit: Visit, kind: Subject, name: str = "") -> HourCharts:
    """Read the brokers' history and lay out the charts. After a failure there are none."""
    history = await visit.part("charts", read_history(visit.cluster, visit.info, kind, name))
    if history is None:
        return HourCharts([], [], {})
    recorded = [minute for minute in history.minutes if minute.figures is not None]
    if not recorded:
        return HourCharts([], [], history.problems)
    charts = [
        lay_out("Messages/s", [IN, CONSUMED], history.minutes, RATE_TOP_MIN),
        lay_out("Lag", [WAITING], history.minutes, LAG_TOP_MIN),
    ]
    lacks = sorted({broker for minute in recorded for broker in minute.lacks})
    with allow_partial():  # Only the dots would lack something, and their caption says so.
        servers = await read_timelines(
            visit.cluster,
            now_ms() - MINUTES * 60_000,
            info=visit.info,
            within_s=EVENTS_WAIT_S,
            look_back_ms=0,
        )
    rows = [row for row in merge_timelines(servers) if _concerns(row, kind, name)]
    marks = place_marks(rows, end_ms=now_ms())
    return HourCharts(charts, lacks, history.problems, marks, list(list_gaps(servers)))


def _concerns(row: TimelineRow, kind: Subject, name: str) -> bool:
    """Whether an event belongs on this chart.

    The chart of a topic or a group omits changes of other topics, other groups and accounts.
    """
    named = [one for one in row.event.resources if one.startswith(("Topic:", "Group:", "User:"))]
    return kind == "cluster" or not named or f"{kind.title()}:{name}" in named


def place_marks(rows: list[TimelineRow], *, end_ms: int) -> list[ChartMark]:
    """Return one mark for each minute with events. Its text begins with the incidents."""
    by_minute: dict[int, list[TimelineRow]] = {}
    for row in sorted(rows, key=lambda row: row.event.kind not in INCIDENTS):
        minutes_ago = min(max((end_ms - row.event.at_ms) // 60_000, 0), MINUTES - 1)
        by_minute.setdefault(minutes_ago, []).append(row)
    marks = []
    for minutes_ago, found in sorted(by_minute.items(), reverse=True):
        lines = [
            f"{time_text(row.event.at_ms)[11:19]} {', '.join(row.list_servers())}: "
            f"{row.describe_event()}"
            for row in found[:MARK_LINES_MAX]
        ]
        if len(found) > MARK_LINES_MAX:
            lines.append(f"and {len(found) - MARK_LINES_MAX} more")
        x = WIDTH - minutes_ago * MINUTE_WIDTH - MINUTE_WIDTH // 2
        marks.append(ChartMark(x, "\n".join(lines), is_incident=found[0].event.kind in INCIDENTS))
    return marks


def lay_out(
    title: str, series: list[ChartSeries], minutes: list[ClusterMinute], top_min: float
) -> HourChart:
    """One chart with a line for each series. At least one minute must have figures."""
    recorded = [minute.figures for minute in minutes if minute.figures is not None]
    highest = {one: max(map(one.read, recorded)) for one in series}
    top = round_up(max(top_min, *highest.values()))
    lines = []
    for one in series:
        values = [None if figures is None else one.read(figures) for figures, _ in minutes]
        newest = one.read(recorded[-1])
        lines.append(ChartLine(one.label, one.style, trace(values, top), newest, highest[one]))
    ticks = [shorten(top), shorten(top / 2), "0"]
    return HourChart(title, ticks, lines, _list_columns(series, minutes))


def _list_columns(series: list[ChartSeries], minutes: list[ClusterMinute]) -> list[ChartColumn]:
    columns = []
    for index, (figures, lacks) in enumerate(minutes):
        if figures is None:
            continue
        minutes_ago = len(minutes) - 1 - index
        clock_time = time_text(now_ms() - minutes_ago * 60_000)[11:16]
        parts = [clock_time, *(f"{one.label} {number(one.read(figures))}" for one in series)]
        if lacks:
            parts.append(f"without {', '.join(lacks)}")
        columns.append(ChartColumn(index * MINUTE_WIDTH, " · ".join(parts), bool(lacks)))
    return columns


def trace(values: Sequence[float | None], top: float) -> str:
    """The SVG path through the values. It breaks at a None, and a lone value is a short dash."""
    pieces = []
    for is_known, run in groupby(enumerate(values), key=lambda item: item[1] is not None):
        if not is_known:
            continue
        points = [
            f"{(index + 0.5) * MINUTE_WIDTH:g} {HEIGHT * (1 - (value or 0) / top):.1f}"
            for index, value in run
        ]
        if len(points) == 1:
            pieces.append(f"M{points[0]}m-{MINUTE_WIDTH // 2} 0h{MINUTE_WIDTH}")
        else:
            pieces.append("M" + "L".join(points))
    return "".join(pieces)


def round_up(highest: float) -> float:
    """The top of an axis: the next round number, for a value above 0."""
    magnitude = 10.0 ** math.floor(math.log10(highest))
    return next(top * magnitude for top in ROUND_TOPS if top * magnitude >= highest)


def shorten(value: float) -> str:
    """Write a number briefly, as in `500`, `2k`, `30M`."""
    for size, unit in UNITS:
        if value >= size:
            return f"{value / size:g}{unit}"
    return f"{value:g}"
