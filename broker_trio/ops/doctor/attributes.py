"""Reports for `doctor` the attributes that are set on topics or groups, but that brokers ignore.

`broker-trio doctor` checks a running cluster, and prints a `Finding` for each result. Apache
RocketMQ has attributes that have no effect here, and each broker lists those that are set
(`facts.ignored`). In such an entry, `kind` is "topic" or "group", and `owner` is its name.
`is_weaker` means that Apache's broker does act on the attribute, so the user misses its effect.
"""

from collections.abc import Iterator
from typing import Final

from broker_trio.model.settings.attributes import IgnoredAttribute
from broker_trio.ops.diagnosis.causes import command
from broker_trio.ops.doctor.cluster_facts import ClusterSeen
from broker_trio.ops.doctor.findings import Finding, Level
from broker_trio.ops.text import one_line

CHECK: Final = "attributes"


def ignored_attributes(seen: ClusterSeen) -> Iterator[Finding]:
    """One finding for each value, with the topics or groups that have it."""
    by_text: dict[str, list[IgnoredAttribute]] = {}
    reports = {each.label: each.facts for each in seen.brokers if each.facts is not None}
    for one in dict.fromkeys(one for facts in reports.values() for one in facts.ignored):
        by_text.setdefault(str(one), []).append(one)
    for text, alike in by_text.items():
        first = alike[0]
        level: Level = "warn" if first.is_weaker else "info"
        subject = ", ".join(f"{one.kind} {one.owner}" for one in alike)
        advice = command(first.kind, "describe", first.owner)
        yield Finding(level, CHECK, subject, one_line(text), advice)
    for label, facts in reports.items():
        if facts.ignored_omitted:
            yield Finding("info", CHECK, label, f"{facts.ignored_omitted} more have no effect")
