"""Draws the latency of each pair over its rates as one SVG file, without scripts.

This is the plot of `bench capacity`. Each dot is a step. One line marks the limit on the p99 of a
send, and another the rate to plan with. The latency's axis is logarithmic, because a step beyond
the limit is many times slower.
"""

import math
from collections.abc import Iterator, Sequence
from html import escape
from typing import Final, final

from broker_trio.ops.capacity.report import PairCapacity
from broker_trio.ops.drill.plot import round_up

WIDTH: Final = 860
LEFT: Final = 76
RIGHT: Final = 32
TOP: Final = 72
TALL: Final = 240
PANEL: Final = TOP + TALL + 60
RATE_TICKS: Final = 5
STYLE: Final = (
    'text{font:12px system-ui,"DejaVu Sans",sans-serif;fill:#667080}'
    ".title{font-size:16px;font-weight:600;fill:#1b1f24}"
    "path{fill:none}.grid{stroke:#dfe3e8}"
    "path.p99{stroke:#2f6fd0;stroke-width:2}text.p99,circle{fill:#2f6fd0}"
    "path.p50{stroke:#9aa4b2;stroke-width:1.5}"
    "path.limit{stroke:#d1372f;stroke-dasharray:5 4}text.limit,circle.limit{fill:#d1372f}"
    "path.plan{stroke:#2f9e5b;stroke-width:1.5}text.plan{fill:#2f9e5b}"
)


def draw_plot(results: Sequence[PairCapacity], p99_ms_max: float) -> str:
    """Return a picture with a panel for each pair that has a step."""
    panels = [CapacityPanel(one, p99_ms_max) for one in results if one.measurement.steps]
    groups = "".join(
        f'<g transform="translate(0 {number * PANEL})">{"".join(panel.draw())}</g>'
        for number, panel in enumerate(panels)
    )
    height = PANEL * len(panels)
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" '
        f'viewBox="0 0 {WIDTH} {height}" role="img" aria-label="latency of sends by rate">'
        f'<style>{STYLE}</style><rect width="100%" height="100%" fill="#fff"/>{groups}</svg>\n'
    )


def draw_text(x: float, y: float, text: str, anchor: str = "start", kind: str = "") -> str:
    place = f'x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}"'
    return f'<text {place} class="{kind}">{escape(text)}</text>'


def draw_line(kind: str, *points: tuple[float, float]) -> str:
    return f'<path class="{kind}" d="M{" L".join(f"{x:.1f} {y:.1f}" for x, y in points)}"/>'


@final
class CapacityPanel:
    """The panel of one pair."""

    def __init__(self, result: PairCapacity, p99_ms_max: float) -> None:
        self._result = result
        self._p99_ms_max = p99_ms_max
        self._steps = result.measurement.steps
        loads = [step.load for step in self._steps]
        self._rate_max = RATE_TICKS * round_up(max(load.rate for load in loads) / RATE_TICKS)
        fastest_ms = min(p99_ms_max, *(load.p50_ms for load in loads))
        slowest_ms = max(p99_ms_max, *(load.p99_ms for load in loads))
        self._lowest_power = math.floor(math.log10(max(fastest_ms, 0.1)))
        self._highest_power = math.floor(math.log10(slowest_ms)) + 1

    def _compute_x(self, rate: float) -> float:
        return LEFT + rate / self._rate_max * (WIDTH - LEFT - RIGHT)

    def _compute_y(self, ms: float) -> float:
        powers = math.log10(max(ms, 0.1)) - self._lowest_power
        return TOP + TALL * (1 - powers / (self._highest_power - self._lowest_power))

    def draw(self) -> Iterator[str]:
        result = self._result
        yield draw_text(LEFT, 26, result.headline, kind="title")
        yield draw_text(LEFT, 46, result.limit_text)
        yield draw_text(WIDTH - RIGHT, 26, "p99 of a send", "end", "p99")
        yield draw_text(WIDTH - RIGHT, 42, "p50", "end")
        yield draw_text(WIDTH - RIGHT, 58, "a step that failed", "end", "limit")
        yield from self._draw_axes()
        yield from self._draw_marks()
        yield from self._draw_steps()

    def _draw_axes(self) -> Iterator[str]:
        for power in range(self._lowest_power, self._highest_power + 1):
            y = self._compute_y(10.0**power)
            yield draw_line("grid", (LEFT, y), (WIDTH - RIGHT, y))
            yield draw_text(LEFT - 8, y + 4, f"{10.0**power:,g} ms", "end")
        for tick in range(RATE_TICKS + 1):
            rate = self._rate_max * tick / RATE_TICKS
            x = self._compute_x(rate)
            yield draw_line("grid", (x, TOP), (x, TOP + TALL))
            yield draw_text(x, TOP + TALL + 18, f"{rate:,.0f}", "middle")
        yield draw_text((LEFT + WIDTH - RIGHT) / 2, TOP + TALL + 38, "messages a second", "middle")

    def _draw_marks(self) -> Iterator[str]:
        y = self._compute_y(self._p99_ms_max)
        yield draw_line("limit", (LEFT, y), (WIDTH - RIGHT, y))
        yield draw_text(LEFT - 8, y + 4, f"{self._p99_ms_max:g} ms", "end", "limit")
        if planned := self._result.planned:
            x = self._compute_x(planned)
            yield draw_line("plan", (x, TOP), (x, TOP + TALL))
            yield draw_text(x, TOP - 6, f"plan with {planned:,}", "middle", "plan")

    def _draw_steps(self) -> Iterator[str]:
        """Draw a dot for every step, and lines through the last step of each rate."""
        last = {step.load.rate: step.load for step in self._steps}
        loads = [(self._compute_x(rate), last[rate]) for rate in sorted(last)]
        yield draw_line("p50", *((x, self._compute_y(load.p50_ms)) for x, load in loads))
        yield draw_line("p99", *((x, self._compute_y(load.p99_ms)) for x, load in loads))
        for step in self._steps:
            load = step.load
            kind = "limit" if step.describe_failure(self._p99_ms_max) else "p99"
            yield (
                f'<circle class="{kind}" cx="{self._compute_x(load.rate):.1f}" '
                f'cy="{self._compute_y(load.p99_ms):.1f}" r="4">'
                f"<title>{load.rate:,} a second: p99 {load.p99_ms:,.1f} ms</title></circle>"
            )
