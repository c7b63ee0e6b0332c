"""Draws the plot of a drill as SVG, without scripts and other files.

page.py puts this plot into the HTML report, and series.py prepares its data.

The plot is a stack of *strips*, small charts that share one time axis. Their bars are one
*time bucket* wide. A *band* is a row that shows a server's state over time. timeline.py defines the
moments, such as the fault. The sketch shows the plot from top to bottom:

  │fault    │sends recovered   │in sync  moments, marked through all strips
  │▇▇▇▇▇▇▇▇▇│                  │         the flood, in the drill `overload`
▇▇│         │▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇│▇▇       acknowledged sends a second
  │▇▇▇▇▇▇▇▇▇│                  │         failed sends by cause, or the latency if none failed
──│─────────│──╱╲______________│__       bytes that the slave lacks
█ master ▒▒ not responding ▒▒ slave      the state of each server
"""

from collections.abc import Sequence
from html import escape
from typing import Final, NamedTuple

from broker_trio.model.pair import MASTER_STATES, PairState, state_name
from broker_trio.ops.drill.records import READ, SILENT
from broker_trio.ops.drill.series import ALERT, FORGOT, NO_MASTER, Band, Series
from broker_trio.ops.drill.timeline import Moment, MomentNumber

# Sizes in pixels. LEFT and RIGHT are the margins beside the strips.
WIDTH: Final = 1120
LEFT: Final = 190
RIGHT: Final = 16
ROW: Final = 14  # height of a row of the moments' labels
GAP: Final = 14  # between two strips
HEADING: Final = 20
TALL: Final = 100  # this and the next are the two heights of a strip
LOW: Final = 56
BAND: Final = 22
CHAR: Final = 7.0  # the width of a character at most
TITLE_CHARS_MAX: Final = 30
MOMENT_LABELS: Final = {
    MomentNumber.FAULT: "fault",
    MomentNumber.RECOVERED: "sends recovered",
    MomentNumber.REVERTED: "fault reverted",
    MomentNumber.IN_SYNC: "in sync",
}
STATE_LABELS: Final[dict[str, str]] = {
    SILENT: "not responding",
    PairState.LEARNER: state_name(PairState.CATCHING_UP),
    READ: "succeed",
}
# By a band's state: its class in templates/report.css, without the prefix "r-".
COLOURS: Final[dict[str, str]] = {
    **dict.fromkeys(MASTER_STATES, "owner"),
    PairState.SLAVE: "slave",
    PairState.CATCHING_UP: "learn",
    SILENT: "silent",
    NO_MASTER: "bad",
    FORGOT: "bad",
    READ: "owner",
}


class Stack(NamedTuple):
    """One layer of a strip's bars. `kind` is its class in report.css; a `name` gets a legend."""

    name: str
    kind: str
    values: Sequence[float]


class Plot:
    """Draws into a list of SVG elements; `svg` returns the picture."""

    def __init__(self, series: Series, moments: Sequence[Moment]) -> None:
        self._series = series
        self._parts = [""]
        shown = (moment for moment in moments if moment.number in MOMENT_LABELS)
        self._moments = sorted(shown, key=lambda m: (m.at_ms or 0, m.number))
        self._fault = next((m.at_ms for m in moments if m.number == MomentNumber.FAULT), 0) or 0
        self._rows = rows_of([self._place_label(moment) for moment in self._moments])
        self._y = self._top = 20.0 + ROW * max(self._rows, default=0)
        self._headings: list[str] = []

    def svg(self) -> str:
        """The picture; its texts are escaped, its colours come from the page's classes."""
        series = self._series
        if series.flood:
            stacks = [
                Stack("stored", "flood", series.flood["stored"]),
                Stack("refused", "e1", series.flood["refused"]),
            ]
            self._strip("The flood: messages a second", TALL, stacks)
        if series.written:
            title = "The flood: bytes that the master stored a second"
            self._strip(title, TALL, [Stack("", "flood", series.written)], "B")
        acknowledged = [Stack("", "ok", series.acknowledged)]
        self._strip("The test client: acknowledged sends a second", TALL, acknowledged)
        if series.failed:
            causes = enumerate(series.failed.items())
            stacks = [Stack(cause, f"e{number}", rates) for number, (cause, rates) in causes]
            self._strip("The test client: failed sends a second", LOW, stacks)
        else:
            slowest = [Stack("", "ok", [ms or 0.0 for ms in series.latency_ms])]
            self._strip("The test client: its slowest send, in milliseconds", LOW, slowest)
        self._lag()
        self._bands(series.bands)
        bottom = self._y
        self._axis(bottom)
        self._lines(bottom)
        height = bottom + 34
        return (
            f'<svg viewBox="0 0 {WIDTH} {height:.0f}" role="img" '
            f'aria-label="sends, errors, lag and roles over time">'
            f"{''.join(self._parts)}{''.join(self._headings)}</svg>"
        )

    # -- strips ----------------------------------------------------------------------------------

    def _compute_x(self, seconds: float) -> float:
        series = self._series
        share = (seconds - series.begin_s) / (series.end_s - series.begin_s)
        return LEFT + share * (WIDTH - LEFT - RIGHT)

    def _seconds(self, moment: Moment) -> float:
        assert moment.at_ms is not None, "only those that came"
        return (moment.at_ms - self._fault) / 1_000

    def _add(self, text: str) -> None:
        self._parts.append(text)

    def _text(self, x: float, y: float, text: str, anchor: str = "start", kind: str = "t") -> None:
        """Draw a text. Here and below, `kind` is a class of templates/report.css."""
        self._add(
            f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" class="{kind}">{escape(text)}</text>'  # noqa: E501
        )

    def _heading(self, title: str, legend: Sequence[Stack] = ()) -> None:
        """Keep a title and its legend for last, so that no line crosses them."""
        y = self._y + HEADING - 7
        self._headings.append(f'<text x="0" y="{y:.1f}" class="h">{escape(title)}</text>')
        x = float(WIDTH - RIGHT)
        for stack in reversed(legend):
            x -= CHAR * len(stack.name) + 24
            self._headings.append(
                f'<rect class="{stack.kind}" x="{x:.1f}" y="{y - 9:.1f}" width="10" height="10"/>'
                f'<text x="{x + 14:.1f}" y="{y:.1f}" class="k">{escape(stack.name)}</text>'
            )
        self._y += HEADING

    def _frame(self, tall: float, most: float, unit: str = "") -> float:
        """Draw a strip's base line and scale; returns the y of its bottom."""
        bottom = self._y + tall
        self._text(LEFT - 8, self._y + 10, nice(most, unit), "end", "s")
        self._text(LEFT - 8, bottom, "0", "end", "s")
        half = self._y + tall / 2
        for y in (self._y, half):
            self._add(f'<path class="g" d="M{LEFT} {y:.1f}H{WIDTH - RIGHT}"/>')
        self._add(f'<path class="b" d="M{LEFT} {bottom:.1f}H{WIDTH - RIGHT}"/>')
        return bottom

    def _strip(self, title: str, tall: float, stacks: Sequence[Stack], unit: str = "") -> None:
        """Draw stacked bars, one a bucket."""
        series = self._series
        sums = [sum(values) for values in zip(*(stack.values for stack in stacks), strict=True)]
        most = round_up(max(sums))
        self._heading(title, [stack for stack in stacks if stack.name and any(stack.values)])
        bottom = self._frame(tall, most, unit)
        wide = max(
            self._compute_x(series.begin_s + series.width_s) - self._compute_x(series.begin_s), 0.8
        )
        base = [0.0] * len(sums)
        for stack in stacks:
            for bucket, value in enumerate(stack.values):
                if not value:
                    continue
                at = series.begin_s + bucket * series.width_s
                high = value / most * tall
                y = bottom - base[bucket] / most * tall - high
                base[bucket] += value
                self._add(
                    f'<rect class="{stack.kind}" x="{self._compute_x(at):.1f}" y="{y:.1f}" '
                    f'width="{wide + 0.4:.2f}" height="{max(high, 1):.1f}">'
                    f"<title>{value:,.0f} {escape(stack.name)} at {at:+.2f} s</title></rect>"
                )
        self._y = bottom + GAP

    def _lag(self) -> None:
        lag = self._series.lag
        most = round_up(max((value for _, value in lag), default=0))
        self._heading("How far one replica is behind the other")
        bottom = self._frame(LOW, most, "B")
        points = [
            f"{self._compute_x(at):.1f} {bottom - value / most * LOW:.1f}" for at, value in lag
        ]
        if points:
            self._add(f'<path class="l" d="M{" L".join(points)}"/>')
        self._y = bottom + GAP

    def _bands(self, bands: Sequence[Band]) -> None:
        self._heading("The state of each server")
        for band in bands:
            self._text(0, self._y + 13, short(band.title), "start", "n")
            for first, last, state in band.spans:
                x = self._compute_x(first)
                end = max(self._compute_x(last), self._compute_x(first) + 1.5)
                kind = COLOURS.get(state, band.colour)
                name = STATE_LABELS.get(state) or state_name(state)
                self._add(
                    f'<rect class="r-{kind}" x="{x:.1f}" y="{self._y:.1f}" '
                    f'width="{end - x:.1f}" height="{BAND - 5}" rx="2">'
                    f"<title>{escape(band.title)}: {escape(name)}, {first:+.1f} s to {last:+.1f} s"
                    "</title></rect>"
                )
                if end - x > CHAR * len(name) + 6:
                    self._text(x + 6, self._y + 12.5, name, "start", "w")
                elif band.who == ALERT:
                    self._text(x - 6, self._y + 12.5, name, "end", "s")
            self._y += BAND
        self._y += 6

    # -- lines through all strips ----------------------------------------------------------------

    def _axis(self, bottom: float) -> None:
        series = self._series
        step = tick_of(series.end_s - series.begin_s)
        at = -(-series.begin_s // step) * step
        while at <= series.end_s:
            x = self._compute_x(at)
            self._add(f'<path class="g" d="M{x:.1f} {self._top}V{bottom:.1f}"/>')
            label = "0" if abs(at) < step / 2 else f"{at:+.0f} s"
            self._text(x, bottom + 16, label, "middle", "s")
            at += step

    def _place_label(self, moment: Moment) -> tuple[float, float]:
        """Return where a label begins and ends: right of its line, as far as the picture allows."""
        width = CHAR * len(MOMENT_LABELS[moment.number]) + 8
        x = min(self._compute_x(self._seconds(moment)), WIDTH - width)
        return x, x + width

    def _lines(self, bottom: float) -> None:
        """Draw each moment as a labelled vertical line through all strips."""
        for row, moment in zip(self._rows, self._moments, strict=True):
            when = self._seconds(moment)
            kind = {MomentNumber.FAULT: "m0", MomentNumber.RECOVERED: "m5"}.get(moment.number, "m")
            y = 12 + ROW * row
            self._add(
                f'<path class="{kind}" d="M{self._compute_x(when):.1f} {y - 9}V{bottom:.1f}"/>'
            )
            label = MOMENT_LABELS[moment.number]
            self._text(self._place_label(moment)[0] + 4, y, label, "start", kind)


def rows_of(labels: Sequence[tuple[float, float]]) -> list[int]:
    """Return a row for each label, given from left to right by where it begins and ends.

    Lines run down from their labels, so a label goes below all that reach over its line.
    """
    rows: list[int] = []
    for begin, _ in labels:
        above = [row for row, (_, end) in zip(rows, labels, strict=False) if end > begin]
        rows.append(max(above, default=-1) + 1)
    return rows


def round_up(value: float) -> float:
    """The next round number, at which an axis ends."""
    if value <= 0:
        return 1.0
    power = 1.0
    while power * 10 <= value:
        power *= 10
    while power > value:
        power /= 10
    return next(
        factor * power
        for factor in (1, 1.2, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10)
        if factor * power >= value * 0.9999
    )


def tick_of(seconds: float) -> float:
    """Seconds between two labels of the time axis, for about ten labels."""
    return next((s for s in (1, 2, 5, 10, 15, 30, 60, 120, 300) if seconds / s <= 14), 600.0)


def nice(value: float, unit: str = "") -> str:
    """Write a number briefly, as in `200`, `5 kB`."""
    for factor, letter in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if value >= factor:
            return f"{value / factor:g} {letter}{unit}"
    return f"{value:g} {unit}".strip()


def short(title: str) -> str:
    """A title that fits its column."""
    return title if len(title) <= TITLE_CHARS_MAX else f"{title[: TITLE_CHARS_MAX - 1]}…"
