"""Loads the queues and types of topics, the settings of groups, and the limits of brokers."""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Final, NamedTuple, final

import trio

from broker_trio.client.errors import ClientError, NoRoute
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.parse.numbers import whole_number
from broker_trio.model.route import QueueData
from broker_trio.proxy.cluster.cache import FactCache
from broker_trio.proxy.cluster.masters import BrokerMasters, MasterAway
from broker_trio.proxy.status import CallRefused, StatusCode, refusal_of
from broker_trio.proxy.tasks import TaskPool
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.bodies.topic_config import TopicConfigAndQueueMapping
from broker_trio.wire.files.java_properties import parse_config
from broker_trio.wire.frames.command import Command, Ext

TYPES: Final = ("NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY")
BODY_BYTES: Final = 4 << 20  # until a broker has said its own limit
BODY_BYTES_MAX: Final = 15 << 20  # a larger frame would end the connection that all clients share
ABSENT_S: Final = 300.0  # a broker that no nameserver knows stays in a route for so long
ASIDE_S: Final = 1.0  # for a request that a load can do without


@final
class KnownTopic:
    """A topic's queues, sorted by broker name. `type` is empty if it accepts all types."""

    def __init__(
        self,
        brokers: Iterable[QueueData],
        kind: str,
        absent: dict[str, float],
        turns: Iterator[int],
    ) -> None:
        """`absent`: since when no nameserver knows a broker. `turns` counts its sends."""
        self.brokers = {one.broker_name: one for one in sorted(brokers, key=_name_of)}
        self.type, self.absent = kind, absent
        self.readable = [
            name for name, one in self.brokers.items() if one.readable and one.read_queue_nums
        ]
        self.write_queues = [
            (name, queue_id)
            for name, one in self.brokers.items()
            for queue_id in range(one.write_queue_nums if one.writable else 0)
        ]
        self.in_turns = sorted(self.write_queues, key=lambda queue: queue[::-1])
        self.turns = turns


def _name_of(data: QueueData) -> str:
    return data.broker_name


class BrokerFacts(NamedTuple):
    """The two settings of a broker that a proxy needs."""

    body_bytes_max: int
    creates_groups: bool


@final
class ClusterFacts:
    """`topics` by name; `groups` by group and topic, whose masters are asked."""

    def __init__(self, masters: BrokerMasters, nameservers: Sequence[str], tasks: TaskPool) -> None:
        self._masters, self._nameservers = masters, Nameservers(masters.calls, nameservers)
        self.topics = FactCache(self._load_topic, tasks, masters.now)
        self.groups = FactCache(self._load_group, tasks, masters.now)
        self.body_bytes_max, self._has_limit = BODY_BYTES, False
        self._brokers = FactCache(self._load_broker, tasks, masters.now)

    def refresh(self) -> None:
        """Follow the brokers' limit on bodies: the highest counts, and each checks its own."""
        known = [facts for name in self._masters.names() if (facts := self._brokers.peek(name))]
        if known:
            self._has_limit = True
            self.body_bytes_max = min(max(one.body_bytes_max for one in known), BODY_BYTES_MAX)

    async def first_limit(self) -> None:
        """Wait briefly for that limit, unless it is known. Raises `CallRefused`."""
        if not self._has_limit:
            for name in self._masters.names()[:1]:
                await self._brokers.get(name, trio.current_time() + ASIDE_S)
            self.refresh()

    async def _load_broker(self, name: str, _old: object, deadline: float) -> BrokerFacts:
        response = await self._masters.attempt(name, RequestCode.GET_BROKER_CONFIG, None, deadline)
        if response.code:
            raise refusal_of(name, response)
        settings = parse_config(response.body)
        size = whole_number(settings.get("maxMessageSize", "")) or BODY_BYTES
        return BrokerFacts(size, settings.get("autoCreateSubscriptionGroup") == "true")

    async def _ask_any(
        self, names: Iterable[str], code: RequestCode, header: Ext, deadline: float
    ) -> tuple[str, Command]:
        """The response of the first of these brokers that has a master."""

        async def attempt() -> tuple[str, Command]:
            name = min(names, key=self._masters.is_avoided)
            return name, await self._masters.attempt(name, code, header, deadline)

        return await self._masters.retry(attempt, deadline)

    # -- topics -----------------------------------------------------------------------------------

    async def require_broker(
        self, topic: str, name: str, code: StatusCode, deadline: float
    ) -> None:
        """Raise `CallRefused` with `code` unless the broker that a client names has the topic.

        A cached route may be older than the one by which another proxy made that token.
        """
        if name in (await self.topics.get(topic, deadline)).brokers:
            return
        with trio.move_on_at(deadline):
            await self.topics.refresh(topic).done.wait()
        if name not in (await self.topics.get(topic, deadline)).brokers:
            raise CallRefused(code, f"topic {topic} has no queue at a broker {name!r}")

    async def _load_topic(self, topic: str, old: KnownTopic | None, deadline: float) -> KnownTopic:
        brokers, now = await self._route(topic), self._masters.now()
        absent: dict[str, float] = {}
        for name, data in old.brokers.items() if old else ():
            since = old.absent.get(name, now) if old else now
            if name not in brokers and now - since < ABSENT_S and await self._may_have(name, topic):
                brokers[name], absent[name] = data, since
        if not brokers:
            advice = shlex.join(["broker-trio", "topic", "create", topic])
            raise CallRefused(StatusCode.TOPIC_NOT_FOUND, f"topic {topic} does not exist: {advice}")
        try:
            kind = await self._type_of(topic, brokers, max(deadline, now + ASIDE_S))
        except MasterAway:
            if old is None:
                raise
            kind = old.type
        return KnownTopic(brokers.values(), kind, absent, old.turns if old else count())

    async def _route(self, topic: str) -> dict[str, QueueData]:
        try:
            route = await self._nameservers.route(topic)
        except NoRoute:
            return {}
        except ClientError as error:
            text = f"the proxy cannot look up topic {topic}: {error}"
            raise CallRefused(StatusCode.PROXY_TIMEOUT, text) from None
        self._masters.learn(route.broker_datas)
        return {data.broker_name: data for data in route.queue_datas}

    async def _may_have(self, name: str, topic: str) -> bool:
        """A broker that restarts leaves the route. Ordered sends must not move meanwhile."""
        code, deadline = RequestCode.GET_TOPIC_CONFIG, trio.current_time() + ASIDE_S
        with suppress(MasterAway):
            response = await self._masters.attempt(name, code, {"topic": topic}, deadline)
            return response.code != ResponseCode.TOPIC_NOT_EXIST
        return True

    async def _type_of(self, topic: str, brokers: Iterable[str], deadline: float) -> str:
        code = RequestCode.GET_TOPIC_CONFIG
        name, response = await self._ask_any(sorted(brokers), code, {"topic": topic}, deadline)
        if response.code:
            raise refusal_of(name, response)
        config = decode_body(response.body, response.serialize, TopicConfigAndQueueMapping)
        kind = config.attributes.get("message.type", "")
        return kind if kind in TYPES else ""

    # -- groups -----------------------------------------------------------------------------------

    async def _load_group(
        self, key: tuple[str, str], _old: object, deadline: float
    ) -> SubscriptionGroupConfig:
        """Create the group where it is missing: a pop would do that too, but never as ordered."""
        group, topic = key
        facts = await self.topics.get(topic, deadline)
        code, header = RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG, dict[str, str | int](group=group)
        responses = dict([await self._ask_any(facts.brokers, code, header, deadline)])
        for name in facts.brokers:
            if name not in responses:
                with suppress(MasterAway):
                    until = trio.current_time() + ASIDE_S
                    responses[name] = await self._masters.attempt(name, code, header, until)
        config, lacking = None, []
        for name, response in responses.items():
            if response.code == ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST:
                lacking.append(name)
            elif response.code:
                raise refusal_of(name, response)
            elif config is None:
                config = decode_body(response.body, response.serialize, SubscriptionGroupConfig)
        new = config or SubscriptionGroupConfig(group, consume_message_orderly=facts.type == "FIFO")
        created = [await self._create(name, new, deadline) for name in lacking]
        if config is None and not any(created):
            advice = shlex.join(["broker-trio", "group", "create", group])
            text = f"group {group} does not exist: {advice}"
            raise CallRefused(StatusCode.CONSUMER_GROUP_NOT_FOUND, text)
        return new

    async def _create(self, name: str, config: SubscriptionGroupConfig, deadline: float) -> bool:
        if not (await self._load_broker(name, None, deadline)).creates_groups:
            return False
        code, body = RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, partial(encode_body, config)
        response = await self._masters.ask(name, code, None, deadline, body)
        if response.code:
            raise refusal_of(name, response)
        return True
