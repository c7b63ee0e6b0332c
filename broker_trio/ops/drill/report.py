"""Writes a drill's outcome as JSON for programs, as Markdown for tickets, and as metrics.

`DrillRun` is the drill's plan, and `DrillOutcome` the verdict with its figures. RTO is the time
from the fault until sends recovered, and RPO the number of acknowledged messages that were lost.
run/directories.py calls this module after each drill and for `drill report`, and saves these files:

outcome_of ─▶ document ─┬─▶ report.json      compared with the last run's
                        ├─▶ report.md
                        ├─▶ report.html      page.py
                        └─▶ metrics.prom     for the alert that a drill is overdue
"""

from collections.abc import Iterable, Sequence
from dataclasses import asdict
from typing import Any

import msgspec

from broker_trio.metrics.catalogue import DRILL_FAMILIES
from broker_trio.ops.drill.compare import FigureChange
from broker_trio.ops.drill.modes import drill_of
from broker_trio.ops.drill.records import DrillRun, whom
from broker_trio.ops.drill.story import (
    TERMS,
    describe_origin,
    describe_setting,
    list_events,
    list_figures,
    sort_checks,
    write_story,
)
from broker_trio.ops.drill.verdict import DrillOutcome
from broker_trio.ops.drill.wording import seconds_text


def document(run: DrillRun, outcome: DrillOutcome) -> dict[str, Any]:
    """Return the content of report.json.

    `after_heal_s` is the time from the fault's revert until sends recovered, and `gap_s` the
    longest time without an acknowledgement. `person_s` and `hints` are for a practice drill: the
    time until the operator acted, and the number of hints. `moments` are the milestones from the
    fault on. `decisions` are all failover actions, and `decided` is the one that dealt with the
    fault.
    """
    ledger = outcome.ledger
    zero = outcome.fault_ms
    return {
        "drill": run.drill,
        "fault": fault_text(run),
        "verdict": outcome.verdict,
        "reasons": outcome.reasons,
        "summary": summary(run, outcome),
        "rto_s": outcome.rto_s,
        "after_heal_s": outcome.after_heal_s,
        "gap_s": outcome.gap_s,
        "person_s": outcome.person_s,
        "hints": outcome.hints,
        "rpo_messages": ledger.rpo_messages,
        "acknowledged": ledger.acknowledged,
        "failed": ledger.failed,
        "unknown": ledger.unknown,
        "lost": ledger.lost.count,
        "duplicated": ledger.duplicated.count,
        "out_of_order": ledger.out_of_order.count,
        "moments": [
            {"label": m.label, "name": m.name, "at_ms": m.at_ms,
             "seconds": None if m.at_ms is None or zero is None else (m.at_ms - zero) / 1_000}
            for m in outcome.moments
        ],
        "decided": outcome.decided.to_json() if outcome.decided else None,
        "decisions": [one.to_json() for one in outcome.decisions],
        "checks": [asdict(check) for check in outcome.checks],
        "alerts_missed": outcome.alerts_missed,
        "alerts": [msgspec.to_builtins(alert) for alert in outcome.alerts],
        "ledger": asdict(ledger),
        "annotation": annotation(run, outcome),
        "run": msgspec.to_builtins(run),
    }  # fmt: skip


def fault_text(run: DrillRun) -> str:
    """The drill's faults with the servers that they hit, such as "kill 10.0.0.2:8081"."""
    return ", ".join(f"{step.do} {' and '.join(whom(step, run))}" for step in drill_of(run).faults)


def summary(run: DrillRun, outcome: DrillOutcome) -> list[str]:
    """Lines for a terminal: the test, what happened, and the result."""
    story = write_story(run, outcome)
    first, *rest = story.happened
    return [
        f"Test:           {story.test}",
        f"What happened:  {first}",
        *(f"                {sentence}" for sentence in rest),
        f"Result:         {story.result}",
    ]


def annotation(run: DrillRun, outcome: DrillOutcome) -> dict[str, Any]:
    """The region that Grafana draws over its dashboards, from the fault to the end."""
    times = [moment.at_ms for moment in outcome.moments if moment.at_ms is not None]
    rto = "not measured" if outcome.rto_s is None else seconds_text(outcome.rto_s)
    text = f"drill {run.drill} on {run.pair}: {outcome.verdict}, RTO {rto}"
    return {
        "time": min(times, default=run.begun_ms),
        "timeEnd": max(times, default=run.begun_ms),
        "tags": ["drill", "broker-trio", run.cluster],
        "text": f"{text}, lost {outcome.ledger.lost.count}",
    }


def markdown(run: DrillRun, outcome: DrillOutcome, changes: Sequence[FigureChange]) -> str:
    """The report without its plot and settings, for a ticket or a wiki."""
    story = write_story(run, outcome)
    blocks = [
        f"# {outcome.verdict.upper()}: {drill_of(run).title}",
        f"**Test:** {story.test}",
        f"**What happened:** {' '.join(story.happened)}",
        f"**Result:** {story.result}",
        "\n".join(f"- {reason}" for reason in outcome.reasons),
        f"{describe_setting(run)} The records are in `{run.run}`.",
    ]
    if outcome.fault_ms is not None:
        figures = [(figure.value, figure.name) for figure in list_figures(outcome)]
        blocks += [
            _format_table(("value", "figure"), figures),
            "## Timeline",
            describe_origin(outcome),
            _format_table(("time", "event"), list_events(run, outcome)),
        ]
    checks = [(one.result, one.title, one.wanted, one.found) for one in sort_checks(outcome)]
    blocks += ["## Checks", _format_table(("result", "check", "required", "observed"), checks)]
    if changes:
        head = ("figure", "last run", "this run", "change")
        blocks += ["## Compared with the last run", _format_table(head, changes)]
    return "\n\n".join(filter(None, [*blocks, TERMS])) + "\n"


def _format_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def format_row(cells: Sequence[str]) -> str:
        escaped = (" ".join(cell.split()).replace("|", "\\|") for cell in cells)
        return f"| {' | '.join(escaped)} |"

    return "\n".join([format_row(head), "|" + "---|" * len(head), *map(format_row, rows)])


def exposition(
    documents: Sequence[dict[str, Any]], cluster: str, active: tuple[str, str] | None = None
) -> str:
    """The `brokertrio_drill_*` metrics of all runs, oldest first, for a node exporter's directory.

    Counters sum over all runs; gauges are of the newest run of each pair and drill, and of the last
    time when it passed. `active`: the running drill, and its phase.
    """
    newest: dict[tuple[str, str], dict[str, Any]] = {}
    passed: dict[tuple[str, str], float] = {}
    for one in documents:
        if one["run"]["human"]:
            continue  # the speed of a person proves nothing about the cluster
        key = one["run"]["pair"], one["drill"]
        newest[key] = one
        passed.setdefault(key, 0.0)
        if one["verdict"] == "pass":
            passed[key] = one["run"]["begun_ms"] / 1_000
    total = {key: sum(one[key] for one in documents) for key in
             ("acknowledged", "unknown", "lost", "duplicated", "gap_s")}  # fmt: skip
    values: dict[str, list[tuple[dict[str, str], float]]] = {
        "brokertrio_drill_active": (
            [({"drill": active[0], "phase": active[1]}, 1.0)] if active else []
        ),
        "brokertrio_checker_acknowledged_total": [({}, total["acknowledged"])],
        "brokertrio_checker_unknown_total": [({}, total["unknown"])],
        "brokertrio_checker_lost_total": [({}, total["lost"])],
        "brokertrio_checker_duplicates_total": [({}, total["duplicated"])],
        "brokertrio_checker_unavailable_seconds_total": [({}, total["gap_s"])],
        "brokertrio_drill_rto_seconds": [
            (proof(key), one["rto_s"]) for key, one in sorted(newest.items())
            if one["rto_s"] is not None
        ],
        "brokertrio_drill_rpo_messages": [
            (proof(key), one["rpo_messages"]) for key, one in sorted(newest.items())
        ],
        "brokertrio_drill_last_success_timestamp_seconds": [
            (proof(key), at) for key, at in sorted(passed.items())
        ],
    }  # fmt: skip
    lines = []
    for family in DRILL_FAMILIES:
        lines += [f"# HELP {family.name} {family.help}", f"# TYPE {family.name} {family.kind}"]
        for labels, value in values[family.name]:
            named = {"cluster": cluster, **labels}
            inside = ",".join(f'{key}="{_escape_label(text)}"' for key, text in named.items())
            lines.append(f"{family.name}{{{inside}}} {value:.15g}")
    return "\n".join(lines) + "\n"


def proof(key: tuple[str, str]) -> dict[str, str]:
    """Return the metric labels for a (pair, drill) key."""
    return dict(zip(("pair", "drill"), key, strict=True))


def _escape_label(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
