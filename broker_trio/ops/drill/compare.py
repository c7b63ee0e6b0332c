"""Compares a drill with the last run of the same drill: which figures are better or worse.

When a drill's reports are written, run/directories.py passes the report.json of both runs to
`compare`, and the Markdown and HTML reports show the result as a table. These keys of report.json
are read:

    rto_s, after_heal_s   seconds until sends recovered: from the fault, and from its revert
    gap_s                 the longest time without an acknowledged send
    person_s              in a practice drill, the seconds until the operator acted
    failed, unknown       sends that were certainly not stored, and those with an unknown outcome
    verdict, checks       the overall result, and the requirements that were checked
    run                   the settings; its `config` has a hash of each replica's configuration
"""

from typing import Any, Final, NamedTuple

from broker_trio.ops.drill.checks import CHECK_TEXTS
from broker_trio.ops.drill.wording import seconds_text

SAME_SHARE: Final = 0.10  # times and failed sends that differ by less count as equal
SAME_S: Final = 0.25  # as do times that differ by less than this


class FigureChange(NamedTuple):
    """One figure of two runs. `trend`: better, worse, changed (settings), or empty: equal."""

    name: str
    before: str
    now: str
    trend: str


# Keys of report.json that count messages, with their titles. Any difference is a change.
COUNTS: Final = {
    "lost": CHECK_TEXTS["lost"].title,
    "duplicated": CHECK_TEXTS["duplicated"].title,
    "out_of_order": CHECK_TEXTS["out of order"].title,
}
# Keys of its `run`, with their titles. They are shown only if they differ.
SETTINGS: Final = {
    "mode": "Replication",
    "flush": "Flush to disk",
    "versions": "Versions",
    "rate": "Messages a second",
    "takeover": "Failover",
}


def compare(last: dict[str, Any], now: dict[str, Any]) -> list[FigureChange]:
    """Compare the report.json of two runs. Returns no changes if `last` is empty."""
    if not last:
        return []
    found = [FigureChange("Result", last["verdict"], now["verdict"], _verdicts(last, now))]
    for key, name in _choose_times(now).items():
        before = last.get(key)
        after = now.get(key)
        # Skip a time that one run lacks, or that is 0 in both.
        if before is not None and after is not None and (before or after):
            trend = _judge_trend(before, after, max(SAME_SHARE * max(before, after), SAME_S))
            found.append(FigureChange(name, seconds_text(before), seconds_text(after), trend))
    before, after = (one["failed"] + one["unknown"] for one in (last, now))
    trend = _judge_trend(before, after, SAME_SHARE * max(before, after))
    found.append(FigureChange("Failed sends", f"{before:,}", f"{after:,}", trend))
    for key, name in COUNTS.items():
        trend = _judge_trend(last[key], now[key], tolerance=0)
        found.append(FigureChange(name, f"{last[key]:,}", f"{now[key]:,}", trend))
    last_run = {"takeover": "manual", **last["run"]}  # Old records lack the key: it was manual.
    for key, name in SETTINGS.items():
        before = last_run.get(key)
        after = now["run"].get(key)
        if before != after:
            found.append(FigureChange(name, _format_value(before), _format_value(after), "changed"))
    # The two hashes would tell a reader nothing, so they are left out.
    if last_run.get("config") != now["run"].get("config"):
        found.append(FigureChange("Settings of the brokers", "", "", "changed"))
    return found


def _choose_times(now: dict[str, Any]) -> dict[str, str]:
    """Return the names of the times that mean something in this drill, by their keys."""
    required = {check["name"] for check in now["checks"]}
    recoveries = {"rto_s": "recovery (RTO)", "after_heal_s": "recovery after the healing"}
    times = {key: CHECK_TEXTS[name].title for key, name in recoveries.items() if name in required}
    times["gap_s"] = CHECK_TEXTS["longest gap"].title
    return times | {"person_s": "Time until the operator acted"}


def _judge_trend(before: float, after: float, tolerance: float) -> str:
    if abs(after - before) <= tolerance:
        return ""
    return "worse" if after > before else "better"


def _verdicts(last: dict[str, Any], now: dict[str, Any]) -> str:
    """Return "better", "worse" or "" for this run's verdict against the last one's."""
    order = {"pass": 0, "inconclusive": 1, "fail": 2}
    apart = order[now["verdict"]] - order[last["verdict"]]
    return "" if not apart else "worse" if apart > 0 else "better"


def _format_value(value: Any) -> str:  # a JSON tree
    if isinstance(value, dict):
        return ", ".join(f"{key} {text}" for key, text in sorted(value.items()))
    return str(value)
