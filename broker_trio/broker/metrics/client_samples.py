"""Counts the connected clients for metrics by language and version, never by client id.

A heartbeat may contain anything, so its values are mapped to a small set of labels.
"""

from collections.abc import Iterator
from typing import Final

from broker_trio.broker.consume.members import Channel, OnlineGroup
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.metrics.collector import PAUSE, STEP_LINES, Sample, sample
from broker_trio.model.codes import LanguageCode, version_name
from broker_trio.model.names import is_system_group

UNKNOWN: Final = "unknown"
LANGUAGES: Final = {int(code): code.name.lower() for code in LanguageCode}
CONSUME_MODES: Final = {
    "CONSUME_ACTIVELY": "pull",
    "CONSUME_PASSIVELY": "push",
    "CONSUME_POP": "pop",
}
PROTOCOL: Final = "remoting"


def client_samples(sessions: Sessions) -> Iterator[Sample]:
    """Count producers and consumers, with pauses in which other tasks run."""
    producers: dict[tuple[str, str], int] = {}
    seen = 0
    for channels in list(sessions.producers.values()):
        for channel in list(channels.values()):
            client = _client(channel)
            producers[client] = producers.get(client, 0) + 1
            seen += 1
            if seen % STEP_LINES == 0:
                yield PAUSE
    for client, count in producers.items():
        yield sample("rocketmq_producer_connections", count, *client, PROTOCOL)
    for group in list(sessions.consumers.values()):
        members: dict[tuple[str, str], int] = {}
        for channel in list(group.channels.values()):
            client = _client(channel)
            members[client] = members.get(client, 0) + 1
            seen += 1
            if seen % STEP_LINES == 0:
                yield PAUSE
        yield from _differences(group)
        system = "true" if is_system_group(group.name) else "false"
        labels = (CONSUME_MODES.get(group.consume_type, UNKNOWN), PROTOCOL, system)
        for client, count in members.items():
            yield sample("rocketmq_consumer_connections", count, group.name, *client, *labels)


def _differences(group: OnlineGroup) -> Iterator[Sample]:
    if group.disagrees:
        yield sample("brokertrio_consumer_subscriptions", len(group.variants), group.name)
    if group.waited_s is not None:
        ratio = group.waited_s / group.filter_wait_s
        yield sample("brokertrio_consumer_filter_wait_ratio", ratio, group.name)


def _client(channel: Channel) -> tuple[str, str]:
    """The labels for a client's language and version."""
    return LANGUAGES.get(channel.language, UNKNOWN), version_name(channel.version).lower()
