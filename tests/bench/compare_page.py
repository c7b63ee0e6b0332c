"""Turns the measured groups of rows into the tables of docs/benchmarks/README.md."""

from itertools import groupby

import msgspec

from tests.bench.java_load import SECURED
from tests.bench.turns import Row, Run, median

BEGIN, END = "<!-- written by tests.bench.compare -->\n", "<!-- end of the comparison -->\n"
HEAD = """
| load | peer | ours | theirs | ratio | CPU, µs |
|---|---|---:|---:|---:|---:|"""
TITLES = {
    "java": "Floods from the Java client",
    "start": "Startup",
    "features": "Transactions, filters and timers",
    "light": "NATS JetStream and Redis Streams",
}


class Group(msgspec.Struct):
    """Rows that were measured together. Other programs used `busy_cores` before or after."""

    machine: str
    rounds: int
    busy_cores: float
    rows: list[Row]


def figure(runs: list[Run], unit: str) -> str:
    if any(run.failure for run in runs):
        return "failed"
    return f"{median(runs):,.{2 if unit == ' s' else 0}f}{unit}"


def cells(row: Row) -> list[str]:
    what = row.what.removesuffix(SECURED)
    first = [what, row.peer, figure(row.ours, row.unit), figure(row.theirs, row.unit)]
    if row.failures():
        return [*first, "**failed**", "–"]
    cost = f"{median(row.ours, 'broker_us'):.1f} / {median(row.theirs, 'broker_us'):.1f}"
    each = row.ratios()
    ratio = f"{row.ratio():.2f}" + (f" ({min(each):.2f}–{max(each):.2f})" if each[1:] else "")
    return [*first, ratio, cost if row.unit == "/s" else "–"]


def table(groups: dict[str, Group]) -> str:
    """A section for each group, in which secured rows have a table of their own."""
    lines = []
    for name, group in groups.items():
        lines.append(f"\n### {TITLES.get(name, name)}")
        for is_secured, rows in groupby(group.rows, lambda row: row.what.endswith(SECURED)):
            lines.append("\nWith TLS and accounts on both brokers:\n" * is_secured + HEAD)
            lines += [f"| {' | '.join(cells(row))} |" for row in rows]
        lines.append(
            f"\n`--only {name} --rounds {group.rounds}`, version {group.machine}. "
            f"Other processes used {group.busy_cores:.2f} cores."
        )
    return "\n".join(lines) + "\n"


def with_table(page: str, groups: dict[str, Group]) -> str:
    before, after = page[: page.index(BEGIN)], page[page.index(END) :]
    return f"{before}{BEGIN}{table(groups)}\n[The data](compare.json) has every round.\n\n{after}"
