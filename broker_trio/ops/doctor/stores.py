"""Reports for `doctor` the stores that are damaged, were repaired, or are overdue for a check.

`broker-trio doctor` checks a running cluster, and judge.py calls `judge_stores` with the brokers
that responded. Each broker verifies its store in periodic background passes, and reports the
results:

 verified_ms the end of the last full pass that left no damage; 0 without one
 overdue_ms when the next pass should long have ended; 0 without periodic passes
 interval_s the time between passes; 0 if they run only on request
 repaired_ms the time of the last repair
 behind_bytes bytes at the beginning of the log that only the other replica has
"""

import shlex
from collections.abc import Iterator
from typing import Final

from broker_trio.client.admin.integrity.damage import describe_damage, is_recent
from broker_trio.ops.doctor.cluster_facts import BrokerSeen
from broker_trio.ops.doctor.findings import Finding
from broker_trio.ops.integrity.texts import describe_store

CHECK: Final = "integrity"


def judge_store(broker: BrokerSeen) -> Finding | None:
    """Judge a broker's integrity report, or return None if it gave none.

    - fail: damage remains, or messages were lost within a day.
    - warn: a pass is overdue, a repair was needed within a day, or the start of the log is missing.
    - info: the store was never fully verified, or is verified only on request.
    """
    report = broker.integrity
    if report is None:
        return None
    text = describe_store(report)
    command = f"broker-trio verify {shlex.quote(broker.name)}"
    if problem := describe_damage(report):
        return Finding("fail", CHECK, broker.label, f"{problem}; {text}", f"{command} --last")
    if report.overdue_ms and report.now_ms > report.overdue_ms:
        return Finding("warn", CHECK, broker.label, f"a pass is overdue; {text}", command)
    if is_recent(report, report.repaired_ms) or report.behind_bytes:
        return Finding("warn", CHECK, broker.label, text, f"{command} --last")
    if not report.verified_ms or not report.interval_s:
        return Finding("info", CHECK, broker.label, text, "broker-trio verify")
    return Finding("ok", CHECK, broker.label, text)


def judge_stores(brokers: list[BrokerSeen]) -> Iterator[Finding]:
    return filter(None, map(judge_store, brokers))
