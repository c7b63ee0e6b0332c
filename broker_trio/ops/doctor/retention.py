"""Finds for `doctor` the messages that a broker would delete before their topic's retention ends.

`broker-trio doctor` checks a running cluster, and checkup.py calls `retention_findings`. A
`Finding` has a level, the check's name, the subject, a text and the next command.

A broker keeps all topics for the same time, so a topic with a longer retention (its attribute
`reserve.time`) must be placed on brokers that keep messages that long. Apache's tools and clients
do not know this. `mqadmin updateTopic` and automatic creation can put the topic on any broker. A
consumer can also send its dead letters to another broker while the right one is down.

attributes.py reports a `reserve.time` that is set on a broker that cannot honour it.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.dead_letters import origin_topic
from broker_trio.client.admin.dead_queue import DeadQueue
from broker_trio.client.admin.loss.placement import (
    Configs,
    Retentions,
    find_honoured_retention,
    list_too_short,
)
from broker_trio.client.errors import ClientError
from broker_trio.model.plurals import counted
from broker_trio.model.route import Perm
from broker_trio.model.settings.placement import BrokerRetention, retention_hours_of, retention_text
from broker_trio.model.topic import TopicConfig
from broker_trio.ops.diagnosis.causes import command
from broker_trio.ops.doctor.cluster_facts import BrokerSeen
from broker_trio.ops.doctor.findings import Finding, note_gap

CHECK: Final = "topic retention"
LETTERS_READ_MAX: Final = 256  # of one group on one broker, the oldest waiting ones


async def retention_findings(cluster: Cluster, brokers: list[BrokerSeen]) -> list[Finding]:
    """Check where topics and dead letters are stored, if the brokers' retentions differ."""
    retentions = _list_retentions(brokers)
    if len(set(retentions.values())) < 2:
        return []
    findings: list[Finding] = []
    try:
        tables = await cluster.admin.topics.tables()
        problems = list(tables.problems)
        topic_hours = _find_topic_retentions(tables.answers, retentions)
        findings += _judge_topics(topic_hours, tables.answers, retentions)
        for dead in await cluster.admin.dead_letters.groups() if topic_hours else ():
            problems += dead.problems
            for queue in dead.queues:
                findings += await _judge_letters(
                    cluster, dead.group, queue, topic_hours, retentions
                )
    except ClientError as error:
        return [*findings, note_gap(CHECK, "all", error)]
    if problems:
        subject = ", ".join(sorted(set(problems)))
        findings.append(note_gap(CHECK, subject, "no response"))
    if topic_hours and not findings:
        text = (
            f"{counted(len(topic_hours), 'topic')} with a retention, and no broker too short for it"
        )
        findings.append(Finding("ok", CHECK, "all", text))
    return findings


def _list_retentions(brokers: list[BrokerSeen]) -> dict[str, BrokerRetention]:
    """Return each broker's retention: its replicas' shortest, as either may become master."""
    found: dict[str, BrokerRetention] = {}
    for replica in brokers:
        text = replica.settings.get("fileReservedTime", "")
        if text.isdecimal():
            own = BrokerRetention(int(text))
            found[replica.name] = min(own, found.get(replica.name, own))
    return found


def _find_topic_retentions(tables: Mapping[str, Configs], retentions: Retentions) -> dict[str, int]:
    """Return the hours of each topic that has a retention."""
    with_retention: dict[str, dict[str, TopicConfig]] = {}
    for broker, table in tables.items():
        for topic, config in table.items():
            if retention_hours_of(config.attributes):
                with_retention.setdefault(topic, {})[broker] = config
    kept = {
        topic: find_honoured_retention(configs, retentions)
        for topic, configs in with_retention.items()
    }
    return {topic: hours for topic, hours in sorted(kept.items()) if hours}


def _judge_topics(
    topic_hours: Mapping[str, int], tables: Mapping[str, Configs], retentions: Retentions
) -> Iterator[Finding]:
    """Report topics that are writable on a broker whose retention is shorter than theirs."""
    for topic, hours in topic_hours.items():
        for broker in list_too_short(hours, sorted(tables), retentions):
            config = tables[broker].get(topic)
            if config is not None and config.perm & Perm.WRITE:
                text = (
                    f"it has a retention of {retention_text(hours)}, and also takes messages on "
                    f"{broker}, which keeps them for {retention_text(retentions[broker].hours)}"
                )
                advice = command("topic", "change", topic, "--perm", "r", "--broker", broker)
                yield Finding("warn", CHECK, f"topic {topic}", text, advice)


async def _judge_letters(
    cluster: Cluster,
    group: str,
    dead: DeadQueue,
    topic_hours: Mapping[str, int],
    retentions: Retentions,
) -> list[Finding]:
    """Report a group's waiting dead letters that this broker keeps for less than their topics."""
    broker = dead.queue.broker_name
    if not dead.waiting or not list_too_short(max(topic_hours.values()), [broker], retentions):
        return []
    end = min(dead.high, dead.first_waiting + LETTERS_READ_MAX)
    letters = cluster.admin.messages.walk(dead.queue, dead.address, dead.first_waiting, end)
    counts = Counter(
        [origin_topic(one) async for one in letters if dead.is_waiting(one.queue_offset)]
    )
    kept_hours = retentions[broker].hours
    findings = []
    for topic, count in sorted(counts.items()):
        if topic_hours.get(topic, 0) > kept_hours:
            text = (
                f"{broker} keeps {counted(count, 'dead letter')} of topic {topic} for "
                f"{retention_text(kept_hours)}, and not for {retention_text(topic_hours[topic])}"
            )
            advice = command("dlq", "peek", group)
            findings.append(Finding("warn", CHECK, f"group {group}", text, advice))
    if end < dead.high:
        text = f"only its oldest {LETTERS_READ_MAX} dead letters on {broker} were checked"
        findings.append(Finding("info", CHECK, f"group {group}", text))
    return findings
