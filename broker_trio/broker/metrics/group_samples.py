"""Turns each group's balances (broker/balance/) into the samples of a scrape.

Offline groups have a balance too. The offsets of a deleted group are kept for a later group of that
name, and have no samples. A figure that is not known has no sample either. Nor has the default
group of `broker-trio consume`: after one use of that command, its lag would raise alerts for ever.

Only a master reports states and skips: a slave's retention deletes at other moments, and its
groups would seem to lose messages that the master still has.
"""

from collections.abc import Iterator
from typing import Final, Protocol

from broker_trio.broker.balance.balances import Balances
from broker_trio.broker.balance.message_ages import Ages
from broker_trio.broker.balance.wanted import find_first_wanted
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.metrics.collector import PAUSE, Sample
from broker_trio.model.names import CANARY_GROUP, CONSUME_GROUP, is_dlq, is_retry, is_system_group
from broker_trio.store.store import Store
from broker_trio.wire.balance import Balance

FLAGS: Final = {False: "false", True: "true"}
KEYS_A_STEP: Final = 2_000
GROUPS_A_STEP: Final = 50  # Those that have samples are interrupted earlier, by the collector.


class GroupParts(Protocol):
    """The parts of a broker that these samples read."""

    store: Store
    sessions: Sessions
    role: BrokerRole
    topics: BrokerTopics
    groups: BrokerGroups
    offsets: ConsumerOffsets
    balances: Balances
    ages: Ages


def group_samples(parts: GroupParts, now_ms: int) -> Iterator[Sample]:
    """The samples of each topic in which a group has offsets or a lag."""
    with_offsets: dict[str, list[str]] = {group: [] for group in parts.sessions.consumers}
    for count, key in enumerate(list(parts.offsets.table), 1):
        topic, _, group = key.rpartition("@")
        with_offsets.setdefault(group, []).append(topic)
        if count % KEYS_A_STEP == 0:
            yield PAUSE
    for count, (group, topics) in enumerate(with_offsets.items(), 1):
        if count % GROUPS_A_STEP == 0:
            yield PAUSE
        if parts.groups.get(group) is None or group == CONSUME_GROUP:
            continue
        if group.startswith(CANARY_GROUP):
            continue  # The canary sends test messages, and those that it leaves unread are no lag.
        for topic, sheet in parts.balances.of_group(group, topics).items():
            is_system = parts.topics.is_system(topic) or is_system_group(group)
            # A topic that the group only subscribes to, without offsets, shows only a nonzero lag.
            if topic in topics or sheet.total.lag:
                yield from _lag(parts, group, sheet.total, now_ms, is_system=is_system)
            if parts.role.is_master() and not is_system and not is_dlq(topic):
                yield from _states(group, sheet.total)


def _lag(
    parts: GroupParts, group: str, balance: Balance, now_ms: int, *, is_system: bool
) -> Iterator[Sample]:
    """Yield RocketMQ's lag metrics of a group in a topic. An unknown age has no sample."""
    topic = balance.topic
    offsets = parts.offsets
    committed = offsets.queues(group, topic)
    lag = balance.lag
    ready = balance.waiting - balance.unreadable
    labels = (topic, group, FLAGS[is_retry(topic)], FLAGS[is_system])
    yield Sample("rocketmq_consumer_lag_messages", lag, labels)
    yield Sample("rocketmq_consumer_inflight_messages", lag - ready, labels)
    yield Sample("rocketmq_consumer_ready_messages", ready, labels)
    if committed:
        consumed = offsets.sum_consumed(group, topic)
        yield Sample("brokertrio_consumer_offset", consumed, (topic, group))
    unconsumed_ms: int | None = now_ms
    unpulled_ms: int | None = now_ms
    if lag:
        wanted = {
            queue.queue_id: find_first_wanted(offsets, group, queue)
            for queue in parts.store.queues.queues_of(topic)
            if queue.queue_id in committed
        }
        unconsumed_ms = parts.ages.unconsumed_since(topic, group, wanted)
        if ready == lag:  # Nothing is in flight.
            unpulled_ms = unconsumed_ms
        elif ready:
            pulled = {
                queue_id: max(offset, offsets.query_pulled(group, topic, queue_id))
                for queue_id, offset in wanted.items()
            }
            unpulled_ms = parts.ages.unpulled_since(topic, group, pulled)
    for name, stored_ms in (
        ("rocketmq_consumer_lag_latency_milliseconds", unconsumed_ms),
        ("rocketmq_consumer_queueing_latency_milliseconds", unpulled_ms),
    ):
        if stored_ms is not None:
            yield Sample(name, max(0, now_ms - stored_ms), labels)


def _states(group: str, balance: Balance) -> Iterator[Sample]:
    """Yield a balance's skips and states.

    A retry topic has only skips, because its messages count in the topics that they came from.
    """
    topic = balance.topic
    for cause, count in balance.skipped.items():
        yield Sample("brokertrio_consumer_skipped_messages", count, (topic, group, cause))
    if is_retry(topic):
        return
    for state, figure in balance.figures().items():
        if figure is not None and (figure or state != "unknown"):
            yield Sample("brokertrio_consumer_messages", figure, (topic, group, state))
