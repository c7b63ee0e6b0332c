"""Draws the findings of `doctor` for a terminal."""

from typing import TYPE_CHECKING, Final

from broker_trio.ops.doctor.findings import Level, ReportLine
from broker_trio.ops.text import escape_controls, one_line

if TYPE_CHECKING:
    from rich.console import RenderableType

STYLES: Final[dict[Level, str]] = {"ok": "green", "info": "dim", "warn": "yellow", "fail": "red"}


def report(lines: list[ReportLine]) -> "RenderableType":
    """The report for people, as wide as the terminal."""
    from rich.table import Table  # noqa: PLC0415
    from rich.text import Text  # noqa: PLC0415

    table = Table(box=None, pad_edge=False, show_header=False)
    table.add_column(no_wrap=True)
    table.add_column(no_wrap=True)
    table.add_column(overflow="fold")
    for line in lines:
        text = Text(escape_controls(line.text))
        if line.advice:
            text.append(f"\nnext: {line.advice}", style="bold")
        table.add_row(Text(line.level, style=STYLES[line.level]), Text(one_line(line.what)), text)
    return table
