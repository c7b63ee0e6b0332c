"""Writes a drill's outcome as JSON for programs, as Markdown for tickets, and as metrics.

outcome_of ─▶ document ─┬─▶ report.json      compared with the last run's
                        ├─▶ report.md
                        ├─▶ report.html      page.py
                        └─▶ metrics.prom     read by the alert on old proofs
"""

from collections.abc import Iterable, Sequence
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any, Final

import msgspec

from broker_trio.metrics.catalogue import DRILL_FAMILIES
from broker_trio.ops.drill.catalogue import BY_NAME
from broker_trio.ops.drill.compare import FigureChange
from broker_trio.ops.drill.decisions import action_text
from broker_trio.ops.drill.modes import IN_WORDS, drill_of
from broker_trio.ops.drill.records import DrillRun, whom
from broker_trio.ops.drill.timeline import in_order_of_time
from broker_trio.ops.drill.verdict import DrillOutcome

DECISION_HEAD: Final = ("seconds", "who decided", "action", "why")


def document(run: DrillRun, outcome: DrillOutcome) -> dict[str, Any]:
    """The outcome as a tree for JSON."""
    ledger = outcome.ledger
    zero = outcome.moments[0].at_ms
    return {
        "drill": run.drill,
        "fault": fault_text(run),
        "verdict": outcome.verdict,
        "reasons": outcome.reasons,
        "summary": summary(outcome),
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
        "decided": outcome.decided._asdict() if outcome.decided else None,
        "decisions": [one._asdict() for one in outcome.decisions],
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


def summary(outcome: DrillOutcome) -> list[str]:
    """Lines for a terminal: the ledger's figures, the times, and who decided."""
    ledger = outcome.ledger
    judged = {check.name for check in outcome.checks}
    times = [f"time to recovery (RTO) {_s(outcome.rto_s)}"]
    if "recovery after the healing" in judged:
        times.append(f"recovery after the revert {_s(outcome.after_heal_s)}")
    if outcome.person_s is not None:
        times.append(f"until the operator acted {_s(outcome.person_s)}, {outcome.hints} hints")
    return [
        f"acknowledged {ledger.acknowledged:,}, lost {ledger.lost.count}, stored twice "
        f"{ledger.duplicated.count}, out of order {ledger.out_of_order.count}, refused "
        f"{ledger.failed}, unknown {ledger.unknown}",
        ", ".join([*times, f"longest gap {_s(outcome.gap_s)}"]),
        *filter(None, [who_decided(outcome)]),
    ]


def who_decided(outcome: DrillOutcome) -> str:
    """The action that a replica took by itself against the fault, in words; else empty."""
    one = outcome.decided
    zero = outcome.moments[0].at_ms
    if one is None or zero is None or not one.cause:
        return ""
    when = f"{(one.at_ms - zero) / 1_000:.1f} s after the fault"
    return f"{one.who} started the {action_text(one.order)} automatically, {when}: {one.why}"


def decision_rows(outcome: DrillOutcome) -> list[tuple[str, str, str, str]]:
    """Each action under `DECISION_HEAD`; none without a fault, from which the seconds count."""
    zero = outcome.moments[0].at_ms
    if zero is None:
        return []
    return [
        (f"{(one.at_ms - zero) / 1_000:+.3f}", one.who, action_text(one.order), one.why)
        for one in outcome.decisions
    ]


def annotation(run: DrillRun, outcome: DrillOutcome) -> dict[str, Any]:
    """The region that Grafana draws over its dashboards, from the fault to the end."""
    times = [moment.at_ms for moment in outcome.moments if moment.at_ms is not None]
    text = f"drill {run.drill} on {run.pair}: {outcome.verdict}, RTO {_s(outcome.rto_s)}"
    return {
        "time": min(times, default=run.begun_ms),
        "timeEnd": max(times, default=run.begun_ms),
        "tags": ["drill", "broker-trio", run.cluster],
        "text": f"{text}, lost {outcome.ledger.lost.count}",
    }


def markdown(run: DrillRun, outcome: DrillOutcome, changes: Sequence[FigureChange]) -> str:
    """The figures without a plot, for a ticket or a wiki."""
    drill = BY_NAME[run.drill]
    ledger = outcome.ledger
    when = f"{datetime.fromtimestamp(run.begun_ms / 1_000, UTC):%Y-%m-%d %H:%M:%S} UTC"
    lines = [
        f"# {outcome.verdict.upper()}: {drill.title}",
        "",
        f"Cluster {run.cluster}, pair {run.pair} ({run.mode} replication, {run.flush}, "
        f"{IN_WORDS[run.takeover]}), {when}, run `{run.run}`. Fault: {fault_text(run)}.",
        "",
        *(f"- {reason}" for reason in outcome.reasons),
        *([""] if outcome.reasons else []),
        *_rows(
            ("figure", "value"),
            [
                ("acknowledged but lost (RPO)", f"{ledger.lost.count}"),
                ("time to recovery (RTO)", _s(outcome.rto_s)),
                ("recovery after the revert", _s(outcome.after_heal_s)),
                ("longest without an acknowledgement", _s(outcome.gap_s)),
                ("stored twice", f"{ledger.duplicated.count}"),
                ("out of order", f"{ledger.out_of_order.count}"),
                ("acknowledged", f"{ledger.acknowledged}"),
                ("refused or not sent", f"{ledger.failed}"),
                ("unknown, some of them stored", f"{ledger.unknown}, {ledger.unknown_stored}"),
            ],
        ),
        "",
        *_rows(("", "moment", "seconds"), _moments(outcome)),
        "",
        *_rows(
            ("", "demand", "wanted", "found"),
            [
                ("holds" if c.ok else "not proved" if c.ok is None else "BROKEN", c.title, c.wanted,
                 c.found)
                for c in outcome.checks
            ],
        ),
        "",
    ]  # fmt: skip
    if decisions := decision_rows(outcome):
        lines += [*_rows(DECISION_HEAD, decisions), ""]
    if outcome.alerts and outcome.moments[0].at_ms is not None:
        lines += [*_rows(("seconds", "alert", "severity", ""), alert_rows(outcome)), ""]
    if changes:
        rows = [(c.name, c.before, c.now, c.trend) for c in changes]
        lines += [*_rows(("", "last run", "this run", ""), rows), ""]
    return "\n".join(lines)


def alert_rows(outcome: DrillOutcome) -> list[tuple[str, str, str, str]]:
    """Seconds since the fault, name, severity, and whether it began or ended."""
    zero = outcome.moments[0].at_ms
    assert zero is not None, "only with a fault"
    return [
        (f"{(a.at_ms - zero) / 1_000:+.1f}", a.name, a.severity, "fires" if a.firing else "ends")
        for a in outcome.alerts
    ]


def _moments(outcome: DrillOutcome) -> list[tuple[str, str, str]]:
    zero = outcome.moments[0].at_ms
    return [
        (m.label, m.title,
         "–" if m.at_ms is None or zero is None else f"{(m.at_ms - zero) / 1_000:+.3f}")
        for m in in_order_of_time(outcome.moments)
    ]  # fmt: skip


def _rows(head: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    lines = ["| " + " | ".join(head) + " |", "|" + "---|" * len(head)]
    lines += ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in rows]
    return lines


def _s(value: float | None) -> str:
    return "–" if value is None else f"{value:.3f} s"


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
    """Labels of the promise that was proved, and of its pair."""
    return dict(zip(("pair", "drill"), key, strict=True))


def _escape_label(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
