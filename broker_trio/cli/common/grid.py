"""Draws the cells of a table into columns whose widths are already chosen (widths.py).

Rich's `Table` measures, pads and wraps every cell as a document of its own, which takes seconds for
some thousand rows. Here only a cell that is wider than its column goes through Rich's wrapping.
"""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import NamedTuple, final

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions
from rich.segment import Segment
from rich.text import Text

from broker_trio.cli.common.widths import GAP

Cell = tuple[str, str]
"""A text of one line, and the name of its style in Rich, or ""."""


class GridColumn(NamedTuple):
    """`is_cut`: a text that is too wide is truncated instead of folded."""

    heading: str
    width: int
    is_right_aligned: bool
    is_cut: bool


@final
class Grid:
    """A table for Rich's console, with bold headings and without lines."""

    def __init__(self, columns: Sequence[GridColumn], rows: Sequence[Sequence[Cell]]) -> None:
        self._columns = columns
        self._rows = rows

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> Iterator[Segment]:
        headings = [_fit(console, column, column.heading) for column in self._columns]
        height = max(map(len, headings), default=0)
        at_bottom = [[""] * (height - len(lines)) + lines for lines in headings]
        yield from self._draw_row(console, at_bottom, ["bold"] * len(headings))
        for row in self._rows:
            cells = zip(self._columns, row, strict=True)
            fitted = [_fit(console, column, text) for column, (text, _) in cells]
            yield from self._draw_row(console, fitted, [style for _, style in row])

    def _draw_row(
        self, console: Console, cells: list[list[str]], styles: list[str]
    ) -> Iterator[Segment]:
        """Draw a row from the lines of each of its cells."""
        for texts in zip_longest(*cells, fillvalue=""):
            gap = ""
            for column, text, style in zip(self._columns, texts, styles, strict=True):
                blanks = " " * (column.width - cell_len(text))
                padded = blanks + text if column.is_right_aligned else text + blanks
                yield Segment(gap + padded, console.get_style(style) if style else None)
                gap = " " * GAP
            yield Segment.line()


def _fit(console: Console, column: GridColumn, text: str) -> list[str]:
    """Return the lines of a cell, none of which is wider than its column."""
    if cell_len(text) <= column.width:
        return [text]
    lines = Text(text).wrap(
        console,
        max(column.width, 1),  # A column without a heading may have been narrowed to nothing.
        overflow="ellipsis" if column.is_cut else "fold",
        no_wrap=column.is_cut,
    )
    return [line.plain.rstrip() for line in lines]
