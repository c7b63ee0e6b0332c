"""Draws the findings of `doctor` for a terminal."""

from typing import Final

from rich.console import RenderableType
from rich.table import Table
from rich.text import Text

from broker_trio.ops.doctor.findings import Level, ReportLine
from broker_trio.ops.text import escape_controls, one_line

STYLES: Final[dict[Level, str]] = {"ok": "green", "info": "dim", "warn": "yellow", "fail": "red"}


def report(lines: list[ReportLine]) -> RenderableType:
    """The report for people, as wide as the terminal."""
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
