"""Keeps the runs of the failover benchmark in a JSON file, and their tables in a page beside it."""

import fcntl
import json
from pathlib import Path
from statistics import median
from typing import Any, Final

Run = dict[str, Any]
FAULTS: Final = {
    "kill": "master killed",
    "silent": "master's host silent",
    "switchover": "switchover",
    "restart": "rolling restart",
    "slave": "slave's host silent",
}
SYSTEMS: Final = {
    "floating": "ours, floating address",
    "ours": "ours",
    "controller": "Apache, controller",
    "classic": "Apache, classic",
}
APACHE: Final = ("controller", "classic")
CLIENTS: Final = ("python", "java")
COUNTS: Final = ("acknowledged", "lost", "out_of_order", "two_writers")
TIMES_HEAD: Final = (
    "| fault | system | our client: pause, s | failed | Java: pause, s | failed "
    "| runs | load average | rates |"
)
RUNS_MIN: Final = 3  # times of fewer runs are not shown
COUNTS_HEAD: Final = "| system | runs | acknowledged | lost | out of order | two writers |"


def faults_of(system: str) -> list[str]:
    """Return the faults that are measured for a system."""
    return ["kill", "silent"] if system in APACHE else list(FAULTS)


def save(path: Path, run: Run, settings: dict[str, Any]) -> None:
    """Add a run, in place of one with its system, fault and number. Several labs may share a file.

    A page of the same name beside the file gets its tables anew.
    """
    with path.open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        document = json.loads(path.read_text() or '{"settings": {}, "runs": []}')
        runs = {(one["system"], one["fault"], one["run"]): one for one in (*document["runs"], run)}
        document["runs"] = [runs[key] for key in sorted(runs)]
        document["settings"][run["system"]] = settings
        path.write_text(json.dumps(document, indent=1) + "\n")
        path.with_suffix(".md").write_text(format_tables(document["runs"]))


def format_tables(runs: list[Run]) -> str:
    """Return the times and the counts of these runs as Markdown."""
    lines = []
    for head, rows in ((TIMES_HEAD, time_rows(runs)), (COUNTS_HEAD, count_rows(runs))):
        lines += [head, "|" + "---|" * (head.count("|") - 1)]
        lines += [f"| {' | '.join(row)} |" for row in rows]
        lines.append("")
    return "\n".join(lines)


def time_rows(runs: list[Run]) -> list[list[str]]:
    """Return a row for each fault and system that was run often enough."""
    rows = []
    for fault, fault_name in FAULTS.items():
        for system, name in SYSTEMS.items():
            own = [run for run in runs if (run["system"], run["fault"]) == (system, fault)]
            if len(own) >= RUNS_MIN:
                cells = [
                    spread([run[client][key] for run in own], style)
                    for client in CLIENTS
                    for key, style in (("pause_s", ".2f"), ("failed", ",.0f"))
                ]
                load = spread([run["load"] for run in own], ".0f")
                rates = (f"{median(run[client]['rate'] for run in own):.0f}" for client in CLIENTS)
                rows.append([fault_name, name, *cells, str(len(own)), load, ", ".join(rates)])
    return rows


def count_rows(runs: list[Run]) -> list[list[str]]:
    """Return the sums over all runs of each system."""
    return [
        [name, str(len(own)), *(f"{sum(run[key] for run in own):,}" for key in COUNTS)]
        for system, name in SYSTEMS.items()
        if (own := [run for run in runs if run["system"] == system])
    ]


def spread(values: list[float], style: str) -> str:
    """Return the median, with the least and the most where they differ: `2.9 (2.1–4.0)`."""
    middle, least, most = (format(of(values), style) for of in (median, min, max))
    return middle if least == most else f"{middle} ({least}–{most})"
