"""Formats a benchmark's table, and puts it between its two markers in docs/benchmarks."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.docs import markdown

DIRECTORY = Path(__file__).parents[3] / "docs" / "benchmarks"
BEGIN, END = "<!-- measured by tests.bench {} -->\n", "<!-- end of {} -->\n"


class Table(NamedTuple):
    head: Sequence[str]
    rows: Sequence[Sequence[object]]


def format_cell(value: object) -> str:
    if isinstance(value, float) and 0 < abs(value) < 9.95:
        return f"{value:#.2g}"
    if isinstance(value, int | float):
        return f"{value:,.0f}"
    return "–" if value is None else str(value)


def format_block(name: str, table: Table, notes: Sequence[str]) -> str:
    """The table, with the command that measures it and the notes on this run."""
    if {len(row) for row in table.rows} != {len(table.head)}:
        raise ValueError(f"the table of {name} is empty, or a row does not fit its head")
    text = markdown.table(table.head, [list(map(format_cell, row)) for row in table.rows])
    return f"\n{text}\n\n`uv run python -m tests.bench {name}`. {' '.join(notes)}\n\n"


def split_page(name: str) -> tuple[Path, str, str, str]:
    """Find a benchmark's page. Returns it, with the text before, in and after the block."""
    for page in sorted(DIRECTORY.glob("*.md")):
        before, begin, rest = page.read_text().partition(BEGIN.format(name))
        block, end, after = rest.partition(END.format(name))
        if end:
            return page, before + begin, block, end + after
    raise LookupError(f"no page in {DIRECTORY} has both markers of {name}")


def write_block(name: str, block: str) -> None:
    page, before, _, after = split_page(name)
    page.write_text(before + block + after)
