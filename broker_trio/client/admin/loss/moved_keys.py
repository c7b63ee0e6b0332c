"""Counts the unread messages that later ones could overtake, if a change moved their keys.

Any change of a topic's key queues (model/key_queues.py) moves keys. The unread messages of a queue
count if one of these holds:

- the topic is for ordered messages, or is a parent of lite topics;
- the group that has not read them is ordered, or a member of it consumes in order;
- the oldest or the newest page of them has a message with an ordering key.

Producers may still use the old queues for `KEYS_TRUSTED_S` after their last send. So a topic that
has such messages is counted twice, that far apart, and those that arrive in between count too.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, final

import anyio

from broker_trio.client.admin.asking import Asked, ask_each
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.groups import Groups, readers_of
from broker_trio.client.admin.guard import Loss
from broker_trio.client.admin.loss.counting import QueueCounter, ask_groups_of
from broker_trio.client.admin.messages import PAGE, Messages
from broker_trio.client.admin.offsets import Lag, Offsets, below
from broker_trio.client.admin.partial import allow_partial
from broker_trio.client.admin.problems import reasons
from broker_trio.client.errors import NoRoute
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers, masters
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.key_queues import (
    KEYS_TRUSTED_S,
    KeyCounts,
    count_key_queues,
    has_key_queues,
    is_for_ordered_messages,
)
from broker_trio.model.lite import is_lite_parent
from broker_trio.model.message import PROPERTY_SHARDING_KEY
from broker_trio.model.names import CONSUME_GROUP, is_system_topic
from broker_trio.model.route import MessageQueue, Perm, TopicRouteData
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.topic_config import TopicConfigAndQueueMapping, TopicOffset
from broker_trio.wire.headers.admin import GetTopicConfigRequestHeader

TOPICS_AT_ONCE: Final = 4  # Each of them asks all its brokers at once.


def _count_write_queues(configs: Mapping[str, TopicConfig]) -> KeyCounts:
    return {name: one.write_queue_nums for name, one in configs.items() if one.perm & Perm.WRITE}


def _count_once_open(configs: Mapping[str, TopicConfig]) -> KeyCounts:
    """The write queues; for a topic that is read-only everywhere, those that it has once opened."""
    everywhere = {name: one.write_queue_nums for name, one in configs.items()}
    return _count_write_queues(configs) or everywhere


@dataclass(slots=True)
class _KeyedMessages:
    """One count of a topic. `ends` has the next offset of each queue that has keyed messages."""

    unread: dict[MessageQueue, int] = field(default_factory=dict)
    ends: dict[MessageQueue, int] = field(default_factory=dict)
    uncounted: dict[str, str] = field(default_factory=dict)


@final
class MovedKeys:
    """Counts for changes of topics, and for drains."""

    def __init__(self, calls: Calls, nameservers: Nameservers, brokers: Brokers) -> None:
        self._calls = calls
        self._nameservers = nameservers
        self._brokers = brokers
        self._offsets = Offsets(calls, nameservers, brokers)
        self._groups = Groups(calls, brokers, self._offsets)
        self._messages = Messages(calls, brokers, self._offsets)
        self._counter = QueueCounter(calls, brokers, self._offsets)

    async def would_move(
        self, topic: str, before: Asked[str, TopicConfig], changed: Mapping[str, TopicConfig]
    ) -> bool:
        """Whether keys move if some brokers get the configurations `changed`.

        `before` has the topic on all brokers of its route. Closing a topic everywhere moves no key,
        and neither does opening it again.
        """
        if not (has_key_queues(topic) and (before.answers or before.problems)):
            return False
        old = before.answers
        new = {**old, **changed}
        is_same_once_open = _count_once_open(old) == _count_once_open(new)
        if is_same_once_open and _count_write_queues(old) == _count_write_queues(new):
            return False
        route = await self._nameservers.route_for_keys(topic, None)
        counts = {name: count for name, count in count_key_queues(route).items() if count}
        has_others = bool(before.problems) or not counts.keys() <= new.keys()
        # A topic that is half created has the key queues of all its brokers already.
        is_planned = bool(route.key_queues and counts) and counts == _count_write_queues(new)
        return has_others or not (is_same_once_open or is_planned)

    async def list_drained_topics(self, broker_name: str, *, is_undone: bool) -> list[str]:
        """The topics whose keys move if a broker is drained, or if its drain `is_undone`."""

        async def moves(topic: str) -> bool:
            try:
                counts = count_key_queues(await self._nameservers.route_for_keys(topic, None))
            except NoRoute as error:
                if error.certain:  # It was deleted just now.
                    return False
                raise
            is_shared = broker_name in counts and len(counts) > 1
            return is_shared and bool(counts[broker_name]) != is_undone

        topics = [one for one in await self._nameservers.topics() if has_key_queues(one)]
        asked = await ask_each({topic: topic for topic in topics}, moves)
        return [topic for topic, is_moved in asked.all().items() if is_moved]

    async def count(self, topics: Collection[str], *, waits: bool) -> Loss:
        """The loss of order if keys of these topics move. Without `waits`, count only once."""
        counted = await self._count_each([topic for topic in topics if not is_system_topic(topic)])
        keyed = [topic for topic, one in counted.answers.items() if one.ends]
        if not (waits and keyed):
            return _add_up(counted, {})
        await anyio.sleep(KEYS_TRUSTED_S)
        again = await self._count_each(keyed)
        both = Asked(counted.answers | again.answers, counted.problems | again.problems)
        return _add_up(both, counted.answers)

    async def _count_each(self, topics: Collection[str]) -> Asked[str, _KeyedMessages]:
        limit = anyio.CapacityLimiter(TOPICS_AT_ONCE)

        async def one(topic: str) -> _KeyedMessages:
            async with limit:
                return await self._count_topic(topic)

        return await ask_each({topic: topic for topic in topics}, one)

    async def _count_topic(self, topic: str) -> _KeyedMessages:
        route = await self._nameservers.route_for_keys(topic, None)
        found = masters(route)
        named = await ask_groups_of(self._calls, found, topic)
        listed = [group for groups in named.answers.values() for group in groups]
        groups = [group for group in readers_of(topic, listed) if group != CONSUME_GROUP]
        with allow_partial():  # The problems of each lag make the count incomplete.
            lags = [await self._offsets.lag(group, topic) for group in groups]
        absent = _report_absent(route, await self._brokers.masters())
        counted = _KeyedMessages(uncounted=reasons(absent | named.problems))
        for lag in lags:
            counted.uncounted |= lag.problems

        async def one(name: str) -> None:
            await self._count_broker(topic, name, found[name], lags, counted)

        asked = await ask_each({name: name for name in named.answers}, one)
        counted.uncounted |= reasons(asked.problems)
        return counted

    async def _count_broker(
        self, topic: str, name: str, address: str, lags: list[Lag], counted: _KeyedMessages
    ) -> None:
        header = GetTopicConfigRequestHeader(topic=topic, lo=True)
        accepted = (ResponseCode.SUCCESS, ResponseCode.TOPIC_NOT_EXIST)
        code = RequestCode.GET_TOPIC_CONFIG
        response = await self._calls.ask(address, code, header, accept=accepted)
        if response.code != ResponseCode.SUCCESS:
            return
        config = decode_body(response.body, response.serialize, TopicConfigAndQueueMapping)
        # The messages of a topic that cannot be read may all have keys.
        is_all_keyed = is_for_ordered_messages(config) or not config.perm & Perm.READ
        is_all_keyed |= is_lite_parent(config)
        ordered = [lag for lag in lags if await self._is_ordered(lag, address)]
        # A lite group has all its lag in queue 0, and none for lite topics without a subscriber.
        has_unclaimed = is_lite_parent(config) and bool(lags)
        unclaimed = await self._counter.count_unclaimed(address, topic) if has_unclaimed else 0
        for queue_id in range(config.read_queue_nums):
            queue = MessageQueue(topic, name, queue_id)
            low, high = await self._offsets.bounds(queue, address)
            bounds = TopicOffset(max(low, 0), max(high, low, 0), 0)
            # Without any group, all messages wait for the first one.
            stored = bounds.max_offset - bounds.min_offset
            unread = max((_count_unread(lag, queue, bounds) for lag in lags), default=stored)
            if is_all_keyed or await self._has_keys(queue, address, bounds, unread):
                counted.unread[queue] = unread + (0 if queue_id else unclaimed)
            elif ordered:
                counted.unread[queue] = max(_count_unread(lag, queue, bounds) for lag in ordered)
            if queue in counted.unread and bounds.max_offset:
                counted.ends[queue] = bounds.max_offset

    async def _is_ordered(self, lag: Lag, address: str) -> bool:
        if lag.is_locked:
            return True
        config = await self._groups.config_at(lag.group, address)
        return config is not None and config.consume_message_orderly

    async def _has_keys(
        self, queue: MessageQueue, address: str, bounds: TopicOffset, unread: int
    ) -> bool:
        """Whether the first page of the unread messages, or the queue's last, has a key."""
        end = bounds.max_offset
        for begin in sorted({max(end - count, bounds.min_offset) for count in (unread, PAGE)}):
            async for message in self._messages.walk(queue, address, begin, min(begin + PAGE, end)):
                if PROPERTY_SHARDING_KEY in message.properties:
                    return True
        return False


def _count_unread(lag: Lag, queue: MessageQueue, bounds: TopicOffset) -> int:
    """The group's lag, and what a tag that is rolled back may get when it is deployed again."""
    progress = lag.queues.get(queue)
    return below(lag, queue, bounds) + (0 if progress is None else progress.missed or 0)


def _report_absent(route: TopicRouteData, led: Collection[str]) -> dict[str, NoRoute]:
    """An error for each broker that may have messages of the topic, and is not among the `led`."""
    names = {name for name, count in count_key_queues(route).items() if count}
    names |= {data.broker_name for data in route.broker_datas}
    absent = sorted(names - {*led, *masters(route)})
    return {name: NoRoute("", f"broker {name} has no master now") for name in absent}


def _add_up(counted: Asked[str, _KeyedMessages], earlier: Mapping[str, _KeyedMessages]) -> Loss:
    """Add up the counts. Messages that have arrived since the `earlier` ones count even if read."""
    reordered = {}
    uncounted = reasons({f"topic {topic}": why for topic, why in counted.problems.items()})
    for topic, one in counted.answers.items():
        before = earlier.get(topic, one).ends
        total = sum(
            max(unread, one.ends.get(queue, 0) - before.get(queue, 0))
            for queue, unread in one.unread.items()
        )
        if total:
            reordered[topic] = total
        uncounted |= one.uncounted
    return Loss(reordered=reordered, uncounted=uncounted)
