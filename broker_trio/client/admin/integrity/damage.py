"""Describes the damage in a broker's store that needs an operator, from the broker's report.

A pair's verdict and `doctor` use it. `report.last` is the latest finished pass.
"""

from typing import Final

from broker_trio.wire.integrity import IntegrityReport

RECENT_MS: Final = 24 * 3_600_000


def is_recent(report: IntegrityReport, time_ms: int) -> bool:
    """Return whether `time_ms` is less than a day before the report. 0 means never."""
    return time_ms > 0 and report.now_ms - time_ms < RECENT_MS


def describe_remaining_damage(report: IntegrityReport) -> str:
    """Return what is damaged now, as a sentence without its subject; "" if nothing is."""
    if report.damaged:
        return "has damage that waits for a repair"
    if report.last is not None and report.last.different_bytes:
        return f"differs from the other replica in {report.last.different_bytes} bytes"
    if report.last is not None and report.last.left_damage:
        return "could not repair all that its last pass found"
    return ""


def describe_damage(report: IntegrityReport) -> str:
    """As `describe_remaining_damage`, but a recent loss counts too."""
    if remaining := describe_remaining_damage(report):
        return remaining
    return "has lost messages in the last 24 hours" if is_recent(report, report.lost_ms) else ""
