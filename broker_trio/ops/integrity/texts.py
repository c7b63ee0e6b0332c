"""Formats a store's integrity report as text, for `verify`, `doctor`, `pair status` and others."""

from collections.abc import Sequence
from typing import Final

from broker_trio.model.parse.sizes import size_text
from broker_trio.model.plurals import counted
from broker_trio.ops.text import age_text, one_line, time_text
from broker_trio.wire.integrity import DamageFinding, IntegrityReport

RUNS_SHOWN_MAX: Final = 20
NOT_REPORTED: Final = "no report"


def list_facts(report: IntegrityReport) -> list[str]:
    """Return when the store was verified, and what it has repaired, lost or still lacks."""
    now_ms = report.now_ms
    facts = [
        f"verified {age_text(report.verified_ms, now_ms)}"
        if report.verified_ms
        else "not verified yet"
    ]
    if report.running is not None:
        percent = 100 * report.running.done_bytes // max(1, report.running.total_bytes)
        facts.append(f"a pass is at {percent} %")
    if report.damaged:
        facts.append(f"damage in up to {describe_amount(report.damaged)}, with one copy at most")
    if report.lost_count:
        age = age_text(report.lost_ms, now_ms)
        facts.append(f"{counted(report.lost_count, 'message')} lost, last {age}")
    if report.repaired_count:
        age = age_text(report.repaired_ms, now_ms)
        facts.append(f"{counted(report.repaired_count, 'repair')}, last {age}")
    if report.behind_bytes:
        facts.append(f"only the other replica has the oldest {size_text(report.behind_bytes)}")
    return facts


def describe_store(report: IntegrityReport | None) -> str:
    return NOT_REPORTED if report is None else "; ".join(list_facts(report))


def describe_amount(findings: Sequence[DamageFinding]) -> str:
    """Return how many messages these findings affect."""
    count = sum(finding.message_count for finding in findings)
    unnamed_bytes = sum(finding.unnamed_bytes for finding in findings)
    parts = [counted(count, "message")] if count else []
    if unnamed_bytes:
        parts.append(f"{size_text(unnamed_bytes)} of unknown messages")
    return " and ".join(parts) or "0 known messages"


def list_finding_lines(finding: DamageFinding) -> list[str]:
    """Return a line for the finding, and one for each run of its messages."""
    text = f"{time_text(finding.time_ms)} {finding.outcome}: {finding.path}".lstrip()
    if finding.size:
        text += f", {size_text(finding.size)} at {finding.position}"
    lines = [f"{text}: {finding.problem}"]
    if finding.obstacle:
        lines.append(f"  {finding.obstacle}")
    shown = finding.messages[:RUNS_SHOWN_MAX]
    for run in shown:
        offsets = f"offset {run.first_offset}"
        if run.count > 1:
            offsets = f"offsets {run.first_offset} to {run.first_offset + run.count - 1}"
        lines.append(f"  topic {run.topic}, queue {run.queue_id}, {offsets}")
    if more := finding.message_count - sum(run.count for run in shown):
        lines.append(f"  and {counted(more, 'more message')}; --json lists more")
    if finding.unnamed_bytes:
        lines.append(f"  {size_text(finding.unnamed_bytes)} of unknown messages")
    return [one_line(line) for line in lines]
