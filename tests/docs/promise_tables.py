"""Reads the tables of the pages about promises."""

import re
from pathlib import Path

from tests.simulator.scenarios.catalogue import SCENARIOS

DOCS = Path(__file__).parents[2] / "docs"
PROOF = DOCS / "internals/promises-proved.md"


def tables(text: str) -> list[list[list[str]]]:
    """The text's tables as rows of cells, without their rulers."""
    found: list[list[list[str]]] = [[]]
    for line in text.splitlines():
        if not line.startswith("|"):
            found.append([])
        elif set(line) - set("|-"):
            found[-1].append([cell.strip() for cell in line.strip("|").split("|")])
    return [table for table in found if table]


def table_of(page: Path, column: str) -> list[list[str]]:
    """The page's only table with that column."""
    (found,) = [table for table in tables(page.read_text()) if column in table[0]]
    return found


def named(text: str) -> set[str]:
    """Scenarios between backticks: words with no blank, dash or file ending."""
    return {word for word in re.findall(r"`([a-z0-9_]+)`", text) if word in SCENARIOS}
