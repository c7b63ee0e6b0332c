"""Compares a drill with the last run of the same drill: which figures are better or worse."""

from typing import Any, Final, NamedTuple

SAME_SHARE: Final = 0.10  # times that differ by less count as equal


class FigureChange(NamedTuple):
    """One figure of two runs. `trend`: better, worse, other (settings), or empty: equal."""

    name: str
    before: str
    now: str
    trend: str


TIMES: Final = (
    ("rto_s", "RTO, s"), ("after_heal_s", "after the healing, s"), ("gap_s", "longest gap, s"),
    ("person_s", "until the person acted, s"),
)  # fmt: skip
COUNTS: Final = (
    ("lost", "lost"), ("duplicated", "stored twice"), ("out_of_order", "out of order"),
    ("failed", "refused"), ("unknown", "unknown"),
)  # fmt: skip
SETTINGS: Final = (
    ("mode", "replication"), ("flush", "flush"), ("versions", "versions"), ("config", "settings"),
    ("rate", "load, /s"), ("takeover", "takeover"),
)  # fmt: skip


def compare(last: dict[str, Any], now: dict[str, Any]) -> list[FigureChange]:
    """Compare two documents of `document`; no changes where there is no last one."""
    if not last:
        return []
    found = [FigureChange("verdict", last["verdict"], now["verdict"], _verdicts(last, now))]
    for key, name in TIMES:
        before = last.get(key)
        after = now.get(key)
        if before is not None and after is not None:
            apart = after - before
            same = abs(apart) <= SAME_SHARE * max(before, after)
            trend = "" if same else "worse" if apart > 0 else "better"
            found.append(FigureChange(name, f"{before:.2f}", f"{after:.2f}", trend))
    for key, name in COUNTS:
        before = last[key]
        after = now[key]
        trend = "" if before == after else "worse" if after > before else "better"
        found.append(FigureChange(name, f"{before:,}", f"{after:,}", trend))
    last_run = {"takeover": "manual", **last["run"]}  # older releases knew nothing else
    for key, name in SETTINGS:
        before = last_run.get(key)
        after = now["run"].get(key)
        if before != after:
            found.append(FigureChange(name, _format_value(before), _format_value(after), "other"))
    return found


def _verdicts(last: dict[str, Any], now: dict[str, Any]) -> str:
    order = {"pass": 0, "inconclusive": 1, "fail": 2}
    apart = order[now["verdict"]] - order[last["verdict"]]
    return "" if not apart else "worse" if apart > 0 else "better"


def _format_value(value: Any) -> str:  # a JSON tree
    if isinstance(value, dict):
        return ", ".join(f"{key} {text}" for key, text in sorted(value.items()))
    return str(value)
