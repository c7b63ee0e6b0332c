"""Holds the result of `backup drill`, a trial restore, and writes it as text and as metrics.

The drill restores a broker's newest backup, starts a private broker on it, and reads every queue
back. run.py fills a `RestoreReport` meanwhile. cli/backup/drill.py prints it, and writes the
metrics, from which alerts see a drill that has failed or is overdue.
"""

from pathlib import Path
from typing import Final

import msgspec
from prometheus_client import CollectorRegistry, Gauge, write_to_textfile
from prometheus_client.parser import text_string_to_metric_families

from broker_trio.metrics.catalogue import CATALOGUE
from broker_trio.model.parse.files import read_limited
from broker_trio.model.parse.sizes import size_text
from broker_trio.model.plurals import counted
from broker_trio.ops.errors import Failure
from broker_trio.ops.restore_drill.read_back import LEFT_OUT_TEXTS
from broker_trio.ops.text import span_text, time_text

PREFIX: Final = "brokertrio_restore_drill_"


class RestoreReport(msgspec.Struct, kw_only=True):
    """The drill of one broker. After a failure, the figures of later steps are 0."""

    broker: str
    began_ms: int
    passed: bool = False
    problem: str = ""
    advice: str = ""
    backup: str = ""
    backup_time_ms: int = 0
    data_age_s: float = 0.0  # From the backup to the drill's beginning.
    newest_message_ms: int = 0
    log_bytes: int = 0
    topics: int = 0
    messages: int = 0
    left_out: dict[str, int] = {}  # Records that no consumer would get, by cause.
    restore_s: float = 0.0  # To write the store.
    start_s: float = 0.0  # For the broker to start on it.
    read_s: float = 0.0  # To read all queues back.
    total_s: float = 0.0

    def list_lines(self) -> list[str]:
        verdict = "PASS" if self.passed else f"FAIL: {self.problem}"
        lines = [f"{self.broker}: {verdict}"]
        if self.backup:
            lines.append(f"  backup     {self.backup}, {size_text(self.log_bytes)} of log")
            lines.append(f"  data age   {span_text(self.data_age_s)}")
        if not self.passed:
            return lines
        read = f"{counted(self.messages, 'message')} of {counted(self.topics, 'topic')}"
        if self.newest_message_ms:
            read += f", the newest from {time_text(self.newest_message_ms)}"
        lines.append(f"  read back  {read}")
        for cause, count in self.left_out.items():
            lines.append(f"  not read   {counted(count, 'record')} {LEFT_OUT_TEXTS[cause]}")
        lines.append(
            f"  took       {span_text(self.total_s)}: restore {span_text(self.restore_s)}, "
            f"start {span_text(self.start_s)}, read back {span_text(self.read_s)}"
        )
        return lines


def write_drill_metrics(
    path: Path, broker: str, *, max_age_s: int, report: RestoreReport | None = None
) -> None:
    """Update a node exporter's file. A failed drill keeps the figures of the last passed one.

    `max_age_s` is how old the last success may be. Without a `report`, as before a drill begins, no
    result changes.
    """
    values = {"success_timestamp_seconds": 0.0, "failure_timestamp_seconds": 0.0}
    values |= _read_metrics(path, broker)
    values["max_age_seconds"] = max_age_s
    if report is not None and report.passed:
        values["success_timestamp_seconds"] = report.began_ms / 1_000
        values["recovery_seconds"] = report.restore_s + report.start_s
        values["data_age_seconds"] = report.data_age_s
    elif report is not None:
        values["failure_timestamp_seconds"] = report.began_ms / 1_000
    registry = CollectorRegistry()
    for name, value in values.items():
        family = CATALOGUE[PREFIX + name]
        Gauge(family.name, family.help, family.labels, registry=registry).labels(broker).set(value)
    path.parent.mkdir(parents=True, exist_ok=True)
    write_to_textfile(str(path), registry)
    path.chmod(0o644)


def _read_metrics(path: Path, broker: str) -> dict[str, float]:
    if not path.exists():
        return {}
    try:
        families = list(text_string_to_metric_families(read_limited(path).decode()))
    except ValueError as error:
        raise Failure(f"{path} is not a metrics file: {error}", "delete it") from error
    return {
        sample.name.removeprefix(PREFIX): sample.value
        for family in families
        if family.name.startswith(PREFIX) and family.name in CATALOGUE
        for sample in family.samples
        if sample.labels == {"broker_name": broker}
    }
