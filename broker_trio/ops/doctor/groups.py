"""Reports the consumer groups with lag for `doctor`, by the diagnosis of `group why`.

`broker-trio doctor` checks a running cluster, and prints a `Finding` for each result: its level,
the check's name, the subject, a text and the next command. checkup.py calls `group_findings`. A
`Diagnosis` lists the causes for which one group gets no messages, the worst first. Only the groups
that are stuck or furthest behind are diagnosed.
"""

from collections.abc import Iterator
from typing import Final

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import ClientError
from broker_trio.model.plurals import counted
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.run import ClusterTarget
from broker_trio.ops.diagnosis.causes import Diagnosis, command
from broker_trio.ops.diagnosis.diagnose import diagnose_worst
from broker_trio.ops.doctor.findings import Finding, note_gap
from broker_trio.ops.text import one_line

CHECK: Final = "consumer group"


async def group_findings(cluster: Cluster, target: ClusterTarget) -> list[Finding]:
    """Diagnose the lagging groups. An application's problem is at most a warning here."""
    try:
        diagnoses, others = await diagnose_worst(cluster, target)
    except ClientError as error:
        return [note_gap(CHECK, "all", error)]
    findings = [finding for one in diagnoses for finding in findings_of(one, target)]
    if others:
        text = f"{counted(others, 'more group')} with lag, not diagnosed"
        advice = next_command(command("group", "lag"), target)
        findings.append(Finding("info", CHECK, "others", text, advice, is_gap=True))
    return findings or [Finding("ok", CHECK, "all", "no messages are waiting")]


def findings_of(diagnosis: Diagnosis, target: ClusterTarget) -> Iterator[Finding]:
    """One finding for a group, with its first cause."""
    if not diagnosis.problem_count:
        level: Final = "ok" if diagnosis.healthy else "info"
        yield Finding(level, CHECK, diagnosis.group, diagnosis.summary)
        return
    text = f"{counted(diagnosis.lag, 'message')} waiting; {diagnosis.causes[0].text}"
    advice = next_command(command("group", "why", diagnosis.group), target)
    yield Finding("warn", CHECK, diagnosis.group, one_line(text), advice)
