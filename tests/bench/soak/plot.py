"""Draws series of figures as SVG: a small plot for each."""

import math
from html import escape

WIDTH, HEIGHT = 290, 160


def number(value):
    """A whole number, or two digits of a small one."""
    return f"{value:,.0f}" if value >= 10 else f"{value:.2g}"


def plots(unit, sizes, figures, columns):
    """Both scales are linear and begin at 0, so that proportional cost is a straight line."""
    width, height = columns * WIDTH, math.ceil(len(figures) / columns) * HEIGHT
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" '
        f'height="{height}" font-family="sans-serif" font-size="11" fill="#24292f">',
        f'<rect width="{width}" height="{height}" fill="white"/>',
    ]
    for at, (title, values) in enumerate(figures.items()):
        row, column = divmod(at, columns)
        inner = "".join(_plot(title, unit, sizes, values))
        lines.append(f'<g transform="translate({column * WIDTH} {row * HEIGHT})">{inner}</g>')
    return "\n".join([*lines, "</svg>\n"])


def _plot(title, unit, sizes, values):
    left, right, top, base = 50, WIDTH - 24, 38, HEIGHT - 28
    most = max(values) or 1
    points = [
        (round(left + (right - left) * size / sizes[-1]), round(base - (base - top) * value / most))
        for size, value in zip(sizes, values, strict=True)
    ]
    yield f'<text x="12" y="20" font-size="12" font-weight="bold">{escape(title)}</text>'
    yield f'<path d="M{left} {top}H{right}" stroke="#e4e8ec"/>'
    yield f'<path d="M{left} {top}V{base}H{right}" fill="none" stroke="#8c959f"/>'
    for x, y, text in (
        (left - 6, top + 4, number(most)),
        (left - 6, base + 4, "0"),
        (right, base + 16, f"{sizes[-1]:,} {unit}"),
    ):
        yield f'<text x="{x}" y="{y}" text-anchor="end">{text}</text>'
    line = " ".join(f"{x},{y}" for x, y in points)
    yield f'<polyline points="{line}" fill="none" stroke="#0969da" stroke-width="2"/>'
    for x, y in points:
        yield f'<circle cx="{x}" cy="{y}" r="3" fill="#0969da"/>'
