"""Turns the results of `services.py` into tables, a plot, and the figures for planning capacity."""

import math
import statistics
from collections.abc import Iterator
from pathlib import Path

import msgspec

BEGIN, END = "<!-- written by tests.bench.services -->\n", "<!-- end of the services -->\n"
OURS, APACHE, CALM, FLOODED = "ours", "apache", "calm", "flooded"
USUAL = "8 producers, 16 topics"
LOW_RATE = 300
QUOTA = 100  # messages a second, of the flooded topic
MODES = {
    "deployed": "pair with TLS and accounts",
    "pair": "pair",
    "single": "single broker",
}
LATENCIES = {
    f"{what}_{rank}_ms": f"{what}, {rank}"
    for what in ("send", "delivery")
    for rank in ("p50", "p99")
}
COLOURS = {OURS: "#0969da", APACHE: "#bc4c00"}


class Point(msgspec.Struct):
    """The rounds of each side at one rate; 0 is the highest. `share`: of Apache's highest rate."""

    shape: str
    rate: int
    share: float
    runs: dict[str, list[dict[str, float]]]
    memory_mb: dict[str, int]

    def median(self, side: str, figure: str) -> float:
        return statistics.median(run[figure] for run in self.runs[side])

    def both(self, figure: str, digits: int = 0, sides: tuple[str, str] = (OURS, APACHE)) -> str:
        """Both medians, and a ratio that is above 1 if the first side is better."""
        one, other = (self.median(side, figure) for side in sides)
        ratio = _format_ratio(one, other) if figure == "per_second" else _format_ratio(other, one)
        return f"{one:,.{digits}f} / {other:,.{digits}f}{ratio}"


def _format_ratio(dividend: float, divisor: float) -> str:
    return f" ({dividend / divisor:.2f})" if divisor else ""


class Stage(msgspec.Struct):
    """Points that were measured together. Other programs used `busy_cores` before or after."""

    machine: str
    rounds: int
    busy_cores: float
    points: list[Point]

    def main_points(self, shape: str) -> tuple[Point, Point, Point]:
        """At the highest rate, at the low one, and at half of Apache's highest."""
        highest, low, *shares = [point for point in self.points if point.shape == shape]
        return highest, low, next(point for point in shares if point.share == 0.5)


def _column(stage: Stage, shape: str) -> dict[str, str]:
    highest, low, half = stage.main_points(shape)
    cells = {
        "highest rate, messages/s": highest.both("per_second"),
        "CPU time of all brokers per message at that rate, µs": highest.both("broker_us"),
        "… of that in the kernel, µs": highest.both("kernel_us"),
        "CPU time of the clients per message, µs": highest.both("client_us"),
    }
    for where, point in ((f"{LOW_RATE}/s", low), ("half of Apache's highest rate", half)):
        cells |= {f"at {where}: {text}, ms": point.both(key, 1) for key, text in LATENCIES.items()}
    memory = half.memory_mb
    return cells | {"anonymous memory of the master, MB": f"{memory[OURS]:,} / {memory[APACHE]:,}"}


def _table(columns: dict[str, dict[str, str]], corner: str) -> Iterator[str]:
    yield f"| {corner} | {' | '.join(columns)} |"
    yield "|---|" + "---:|" * len(columns)
    for row in next(iter(columns.values())):
        yield f"| {row} | {' | '.join(cells[row] for cells in columns.values())} |"
    yield ""


def _sections(stages: dict[str, Stage]) -> Iterator[str]:
    corner = "ours / Apache 5.4.0 (ratio)"
    modes = {title: stages[name] for name, title in MODES.items() if name in stages}
    if modes:
        yield from _table({title: _column(one, USUAL) for title, one in modes.items()}, corner)
    if "deployed" in stages:
        yield "![Latency against rate of both pairs, with TLS and accounts](services.svg)\n"
    shapes = {
        f"{title}: {shape}": _column(stage, shape)
        for title, stage in modes.items()
        for shape in dict.fromkeys(point.shape for point in stage.points)
        if shape != USUAL
    }
    if shapes:
        yield "### Other shapes\n"
        yield from _table(shapes, corner)
    if "quota" in stages:
        (point,) = stages["quota"].points
        yield "### A flood beyond a quota\n"
        yield (
            f"Our pair with TLS and accounts serves {point.rate} messages a second, while one more "
            f"producer floods a topic whose [quota](../operating/quotas.md) is {QUOTA} a second.\n"
        )
        cells = {f"{t}, ms": point.both(key, 1, (FLOODED, CALM)) for key, t in LATENCIES.items()}
        yield from _table({"with / without the flood (ratio)": cells}, "the other producers")
    origins: dict[str, list[str]] = {}
    for name, stage in stages.items():
        origin = f"Medians of {stage.rounds} rounds, version {stage.machine}."
        origins.setdefault(origin, []).append(f"{stage.busy_cores:.2f} (`{name}`)")
    for origin, busy in origins.items():
        yield f"{origin} Cores that other processes used: {', '.join(busy)}.\n"


def tables(stages: dict[str, Stage]) -> str:
    return "\n" + "\n".join(_sections(stages)) + "\n"


def _two_digits(number: float) -> str:
    """Rounded down, since it is a figure to plan with."""
    step = 10 ** max(0, math.floor(math.log10(number)) - 1)
    return f"{int(number // step * step):,}"


def capacity(stages: dict[str, Stage]) -> str:
    columns = {}
    for name, title in MODES.items():
        if name in stages:
            highest, _, _ = stages[name].main_points(USUAL)
            rate = highest.median(OURS, "per_second")
            columns[title] = {
                "**plan with**": f"**{_two_digits(rate / 2)}**",
                "highest rate, on cores shared with the clients": _two_digits(rate),
                "the master would fill a core of its own at": _two_digits(
                    1e6 / highest.median(OURS, "master_us")
                ),
            }
    return "\n" + "\n".join(_table(columns, "messages a second")) + "\n"


def plot(stage: Stage) -> str:
    """Latency against the offered rate. Latency is logarithmic, since it spans decades."""
    points = sorted((one for one in stage.points if one.rate), key=lambda one: one.rate)
    values = [one.median(side, key) for one in points for side in COLOURS for key in LATENCIES]
    low, high = math.floor(math.log10(min(values))), math.floor(math.log10(max(values))) + 1
    lines = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 840 330" width="840" height="330" '
        'font-family="sans-serif" font-size="12" fill="#24292f">',
        '<rect width="840" height="330" fill="white"/>',
    ]
    for left, what in ((60, "send"), (480, "delivery")):
        lines += _panel(left, what, points, range(low, high + 1))
    for x, side, text in ((60, OURS, "broker_trio"), (170, APACHE, "Apache 5.4.0")):
        lines.append(
            f'<text x="{x}" y="320" font-weight="bold" fill="{COLOURS[side]}">{text}</text>'
        )
    lines.append('<text x="290" y="320">solid: p50, dashed: p99</text>')
    return "\n".join([*lines, "</svg>\n"])


def _panel(left: int, what: str, points: list[Point], decades: range) -> Iterator[str]:
    top, base, width, most = 40, 260, 330, points[-1].rate

    def y_of(ms: float) -> int:
        return round(base - (base - top) * (math.log10(ms) - decades[0]) / (len(decades) - 1))

    yield f'<text x="{left}" y="24" font-weight="bold">Latency of a {what}, ms</text>'
    for ms in (10**decade for decade in decades):
        yield f'<path d="M{left} {y_of(ms)}h{width}" stroke="#d0d7de"/>'
        yield f'<text x="{left - 6}" y="{y_of(ms) + 4}" text-anchor="end">{ms:,g}</text>'
    for quarter in range(5):
        x, rate = left + width * quarter // 4, most * quarter // 4
        yield f'<text x="{x}" y="{base + 18}" text-anchor="middle">{rate:,}</text>'
    yield f'<text x="{left + width}" y="{base + 36}" text-anchor="end">messages a second</text>'
    for side, colour in COLOURS.items():
        for rank, dashes in (("p50", "none"), ("p99", "6 4")):
            line = [
                (left + width * one.rate // most, y_of(one.median(side, f"{what}_{rank}_ms")))
                for one in points
            ]
            yield (
                f'<polyline points="{" ".join(f"{x},{y}" for x, y in line)}" fill="none" '
                f'stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}"/>'
            )
            yield from (f'<circle cx="{x}" cy="{y}" r="3" fill="{colour}"/>' for x, y in line)


def write(stages: dict[str, Stage], docs: Path) -> None:
    """Replace the marked parts of the benchmarks' page and of the page on capacity."""
    parts = {
        "benchmarks/README.md": f"{tables(stages)}[The data](services.json) has every round.\n\n"
    }
    if stages.keys() & MODES:
        parts["operating/capacity.md"] = capacity(stages)
    for name, text in parts.items():
        page = (docs / name).read_text()
        (docs / name).write_text(page[: page.index(BEGIN)] + BEGIN + text + page[page.index(END) :])
    if "deployed" in stages:
        (docs / "benchmarks" / "services.svg").write_text(plot(stages["deployed"]))
