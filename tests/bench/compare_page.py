"""Turns the measured groups of rows into the table of docs/benchmarks/README.md."""

from collections import defaultdict

import msgspec

from tests.bench.java_load import SECURED
from tests.bench.turns import Row, Run, median

BEGIN, END = "<!-- written by tests.bench.compare -->\n", "<!-- end of the comparison -->\n"
HEAD = """
| load | peer | ours | theirs | ratio | goal | broker, µs | loader, µs | command |
|---|---|---:|---:|---:|---|---:|---:|---|"""
SECURED_LOSS_MAX = 0.1
IDLE_CORES_MAX = 0.2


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


def goals(row: Row, rows: list[Row]) -> str:
    """A secured row has a second goal, which follows from its open row."""
    reached = {}
    if row.ours_max is not None:
        reached[f"≤ {row.ours_max:g}{row.unit}"] = median(row.ours) <= row.ours_max
    if row.ratio_min is not None:
        reached[f"{row.ratio_min:.1f}"] = row.ratio() >= row.ratio_min
    for plain in rows:
        if plain.what + SECURED == row.what and not plain.failures():
            reached[f"open − {SECURED_LOSS_MAX}"] = row.ratio() >= plain.ratio() - SECURED_LOSS_MAX
    verdicts = [f"{goal} {'reached' if ok else '**missed**'}" for goal, ok in reached.items()]
    return ", ".join(verdicts) or "–"


def cells(row: Row, rows: list[Row]) -> list[str]:
    first = [row.what, row.peer, figure(row.ours, row.unit), figure(row.theirs, row.unit)]
    if row.failures():
        return [*first, "–", "**failed**", "–", "–"]
    costs = [
        f"{median(row.ours, cost):.1f} / {median(row.theirs, cost):.1f}"
        for cost in ("broker_us", "loader_us")
    ]
    each = row.ratios()
    ratio = f"{row.ratio():.2f}" + (f" ({min(each):.2f}–{max(each):.2f})" if each[1:] else "")
    return [*first, ratio, goals(row, rows), *(costs if row.unit == "/s" else "––")]


def table(groups: dict[str, Group]) -> str:
    rows = [row for group in groups.values() for row in group.rows]
    lines, machines = [HEAD], defaultdict(list)
    for name, group in groups.items():
        lines += [f"| {' | '.join(cells(row, rows))} | `--only {name}` |" for row in group.rows]
        state = "idle" if group.busy_cores <= IDLE_CORES_MAX else "**busy with other programs**"
        machines[f"{group.machine}; {state}; rounds: {group.rounds}"].append(f"`{name}`")
    lines += [f"\nMachine of {', '.join(names)}: {text}." for text, names in machines.items()]
    return "\n".join(lines) + "\n"


def with_table(page: str, groups: dict[str, Group]) -> str:
    before, after = page[: page.index(BEGIN)], page[page.index(END) :]
    return f"{before}{BEGIN}{table(groups)}\n[The data](compare.json) has every round.\n\n{after}"
