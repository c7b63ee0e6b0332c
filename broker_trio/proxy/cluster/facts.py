"""Loads the queues and types of topics, the settings of groups, and the limits of brokers.

These are the *facts* that the proxy's gRPC handlers need for a call. `ClusterFacts` gets them from
nameservers and masters, and keeps them in caches that renew themselves (cache.py). Loading a group
also creates it at brokers that lack it and allow that.
"""

import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from operator import attrgetter
from typing import Final, NamedTuple, final

import msgspec
import trio

from broker_trio.client.errors import ClientError, NoRoute
from broker_trio.client.routes.key_trust import KeyTrust
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.hashes import jump_hash
from broker_trio.model.key_queues import KeyCounts, list_key_queues
from broker_trio.model.lite import LITE_TYPE
from broker_trio.model.names import CANARY_GROUP
from broker_trio.model.parse.numbers import whole_number
from broker_trio.model.route import QueueData, TopicRouteData
from broker_trio.proxy.cluster.cache import FactCache
from broker_trio.proxy.cluster.masters import BrokerMasters, MasterAway
from broker_trio.proxy.status import CallRefused, StatusCode, refusal_of
from broker_trio.proxy.tasks import TaskPool
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.bodies.topic_config import TopicConfigAndQueueMapping
from broker_trio.wire.frames.command import Command, Ext
from broker_trio.wire.java_properties import parse_config

TYPES: Final = ("NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY", LITE_TYPE)
BODY_BYTES: Final = 4 << 20  # for a broker that names no limit
BODY_BYTES_MAX: Final = 15 << 20  # a larger frame would end the connection that all clients share
ABSENT_S: Final = 300.0  # time for which a broker that no nameserver knows stays in a route
ASIDE_S: Final = 1.0  # timeout of a request whose response is optional


class GroupAndTopic(NamedTuple):
    """A consumer group, and a topic that it consumes."""

    group: str
    topic: str


class BrokerQueue(NamedTuple):
    """One queue of a topic."""

    broker_name: str
    queue_id: int


class BrokerResponse(NamedTuple):
    """A response, and the broker whose master has sent it."""

    broker_name: str
    command: Command


@final
class KnownTopic:
    """A topic's queues, sorted by broker name. `type` is empty if it was given none."""

    def __init__(
        self,
        brokers: Iterable[QueueData],
        kind: str,
        absent: dict[str, float],
        turns: Iterator[int],
        key_counts: KeyCounts | None = None,
        creating: Collection[str] = (),
    ) -> None:
        """`absent` says since when no nameserver knows a broker.

        `turns` is the counter by which sends use the queues round-robin. `key_counts` and
        `creating` are the route's `key_queues` and `creating_brokers`.
        """
        self.brokers = {one.broker_name: one for one in sorted(brokers, key=_name_of)}
        self.type = kind
        self.absent = absent
        self.readable = [
            name for name, one in self.brokers.items() if one.readable and one.read_queue_nums
        ]
        self.write_queues = [
            BrokerQueue(name, queue_id)
            for name, one in self.brokers.items()
            if one.writable
            for queue_id in range(one.write_queue_nums)
        ]
        self._in_turns = sorted(self.write_queues, key=attrgetter("queue_id", "broker_name"))
        self.turns = turns
        self.key_counts = key_counts
        self.creating = creating
        self.key_queues = self.write_queues
        if key_counts is not None:
            queues = list_key_queues("", key_counts)
            self.key_queues = [BrokerQueue(one.broker_name, one.queue_id) for one in queues]

    def accepts(self, message_type: str) -> bool:
        """A topic without a type accepts all messages but those for lite topics."""
        return message_type == self.type if self.type else message_type != LITE_TYPE

    def find_queue_of_key(self, key: str) -> BrokerQueue:
        """The queue of a message group or a lite topic. There must be a key queue."""
        return self.key_queues[jump_hash(key, len(self.key_queues))]

    def find_lite_home(self, lite_topic: str) -> str:
        """The broker that gets a lite topic's messages; the first, while none accepts any."""
        if not self.key_queues:
            return next(iter(self.brokers))
        return self.find_queue_of_key(lite_topic).broker_name

    def take_turn(self) -> BrokerQueue:
        """The queue for the next send. The brokers alternate: 0 of a, 0 of b, 1 of a, and so on."""
        return self._in_turns[next(self.turns) % len(self._in_turns)]


def _name_of(data: QueueData) -> str:
    return data.broker_name


class BrokerFacts(NamedTuple):
    """The two settings of a broker that a proxy needs."""

    body_bytes_max: int
    creates_groups: bool


@final
class ClusterFacts:
    """Caches `topics` by name, and `groups` by the group and a topic whose masters know it."""

    def __init__(self, masters: BrokerMasters, nameservers: Sequence[str], tasks: TaskPool) -> None:
        self._masters = masters
        self._nameservers = Nameservers(masters.calls, nameservers)
        self.topics = FactCache(self._load_topic, tasks, masters.now)
        self.key_trust = KeyTrust(self._renew_topic, tasks.run)
        self.groups = FactCache(self._load_group, tasks, masters.now)
        self.body_bytes_max = BODY_BYTES_MAX
        self._has_limit = False
        self._brokers = FactCache(self._load_broker, tasks, masters.now)

    def replace_nameservers(self, addresses: Sequence[str]) -> None:
        self._nameservers = self._nameservers.with_addresses(addresses)

    def refresh(self) -> None:
        """Follow the brokers' limit on bodies: the highest counts, and each checks its own.

        A broker that has not named its limit yet may take any body.
        """
        known = [self._brokers.peek(name) for name in self._masters.names()]
        if any(known):
            self._has_limit = True
            highest = max(one.body_bytes_max if one else BODY_BYTES_MAX for one in known)
            self.body_bytes_max = min(highest, BODY_BYTES_MAX)

    async def first_limit(self) -> None:
        """Wait briefly for the limit on bodies, unless it is known. Raises `CallRefused`."""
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
    ) -> BrokerResponse:
        """The response of the first of these brokers that has a master."""

        async def attempt() -> BrokerResponse:
            name = min(names, key=self._masters.is_avoided)
            return BrokerResponse(name, await self._masters.attempt(name, code, header, deadline))

        return await self._masters.retry(attempt, deadline)

    # -- topics -----------------------------------------------------------------------------------

    async def require_broker(
        self, topic: str, name: str, code: StatusCode, deadline: float
    ) -> None:
        """Raise `CallRefused` with `code` unless the broker that a client names has the topic.

        The name may come from a receipt handle or a transaction id that another proxy made by a
        newer route. So the cached route is loaded again before the call is refused.
        """
        if name in (await self.topics.get(topic, deadline)).brokers:
            return
        with trio.move_on_at(deadline):
            await self.topics.refresh(topic).done.wait()
        if name not in (await self.topics.get(topic, deadline)).brokers:
            raise CallRefused(code, f"topic {topic} has no queue at a broker {name!r}")

    async def _renew_topic(self, topic: str) -> None:
        await self.topics.refresh(topic).done.wait()

    async def _load_topic(self, topic: str, old: KnownTopic | None, deadline: float) -> KnownTopic:
        """Load a topic's queues and type. `old` is the cached result, if there is one.

        A broker that has left the route may only be restarting. Its queues stay for `ABSENT_S`,
        unless it responds that it lacks the topic. If no master responds, the old type stays.
        """
        route = await self._load_route(topic, None if old is None else old.key_counts)
        brokers = {data.broker_name: data for data in route.queue_datas}
        now = self._masters.now()
        absent: dict[str, float] = {}
        if old is not None:
            for name, data in old.brokers.items():
                since = old.absent.get(name, now)
                is_newly_absent = name not in brokers and now - since < ABSENT_S
                if is_newly_absent and await self._may_have(name, topic):
                    brokers[name] = data
                    absent[name] = since
        if not brokers:
            advice = shlex.join(["broker-trio", "topic", "create", topic])
            raise CallRefused(StatusCode.TOPIC_NOT_FOUND, f"topic {topic} does not exist: {advice}")
        try:
            kind = await self._load_type(topic, brokers, max(deadline, now + ASIDE_S))
        except MasterAway:
            if old is None:
                raise
            kind = old.type
        key_counts = route.key_queues
        if old is not None and not route.queue_datas:  # All its brokers are away.
            key_counts = old.key_counts
        creating = [data.broker_name for data in route.creating_brokers or ()]
        turns = old.turns if old else count()
        return KnownTopic(brokers.values(), kind, absent, turns, key_counts, creating)

    async def _load_route(self, topic: str, key_counts: KeyCounts | None) -> TopicRouteData:
        try:
            route = await self._nameservers.route_for_keys(topic, key_counts)
        except NoRoute:
            return TopicRouteData()
        except ClientError as error:
            text = f"the proxy cannot look up topic {topic}: {error}"
            raise CallRefused(StatusCode.PROXY_TIMEOUT, text) from None
        self._masters.learn(route.broker_datas)
        return route

    async def _may_have(self, name: str, topic: str) -> bool:
        """Return whether a broker that has left the topic's route may still have the topic.

        A broker that restarts leaves the route, and ordered sends must not move meanwhile.
        """
        code = RequestCode.GET_TOPIC_CONFIG
        deadline = trio.current_time() + ASIDE_S
        with suppress(MasterAway):
            response = await self._masters.attempt(name, code, {"topic": topic}, deadline)
            return response.code != ResponseCode.TOPIC_NOT_EXIST
        return True

    async def _load_type(self, topic: str, brokers: Iterable[str], deadline: float) -> str:
        code = RequestCode.GET_TOPIC_CONFIG
        name, response = await self._ask_any(sorted(brokers), code, {"topic": topic}, deadline)
        if response.code:
            raise refusal_of(name, response)
        config = decode_body(response.body, response.serialize, TopicConfigAndQueueMapping)
        kind = config.attributes.get("message.type", "")
        return kind if kind in TYPES else ""

    # -- groups -----------------------------------------------------------------------------------

    async def _load_group(
        self, names: GroupAndTopic, _old: object, deadline: float
    ) -> SubscriptionGroupConfig:
        """Load a group's settings, and create the group at the topic's brokers that lack it.

        If one broker has the group, the others get its settings. If none has it, it is created as
        ordered for a FIFO topic; a pop would create it too, but never as ordered. Raises
        `CallRefused` if no broker has it or creates groups.

        Every group gets a FIFO topic in order, so for one the result is always ordered.
        """
        group = names.group
        if group.startswith(CANARY_GROUP):  # Every broker creates a system group at its first pop.
            return SubscriptionGroupConfig(group)
        facts = await self.topics.get(names.topic, deadline)
        found = None
        lacking = []
        for name, response in await self._ask_for_group(group, facts, deadline):
            if response.code == ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST:
                lacking.append(name)
            elif response.code:
                raise refusal_of(name, response)
            elif found is None:
                found = decode_body(response.body, response.serialize, SubscriptionGroupConfig)
        # No new group is created for a topic with lite topics. Such a topic serves both lite and
        # plain groups, and the call does not say which kind the client needs.
        if found is None and facts.type == LITE_TYPE:
            advice = shlex.join(
                ["broker-trio", "group", "create", group, "--lite-parent", names.topic]
            )
            text = f"group {group} does not exist. For lite consumers: {advice}"
            raise CallRefused(StatusCode.CONSUMER_GROUP_NOT_FOUND, text)
        is_fifo = facts.type == "FIFO"
        config = found or SubscriptionGroupConfig(group, consume_message_orderly=is_fifo)
        created = [await self._create_group(name, config, deadline) for name in lacking]
        if found is None and not any(created):
            advice = shlex.join(["broker-trio", "group", "create", group])
            text = f"group {group} does not exist: {advice}"
            raise CallRefused(StatusCode.CONSUMER_GROUP_NOT_FOUND, text)
        return msgspec.structs.replace(config, consume_message_orderly=True) if is_fifo else config

    async def _ask_for_group(
        self, group: str, facts: KnownTopic, deadline: float
    ) -> list[BrokerResponse]:
        """The responses of one of the topic's brokers, and of all others that respond soon."""
        code = RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG
        header: Ext = {"group": group}
        first = await self._ask_any(facts.brokers, code, header, deadline)
        responses = [first]
        for name in facts.brokers:
            if name != first.broker_name:
                with suppress(MasterAway):
                    until = trio.current_time() + ASIDE_S
                    response = await self._masters.attempt(name, code, header, until)
                    responses.append(BrokerResponse(name, response))
        return responses

    async def _create_group(
        self, name: str, config: SubscriptionGroupConfig, deadline: float
    ) -> bool:
        """Create the group at one broker. Returns False if that broker creates no groups."""
        if not (await self._load_broker(name, None, deadline)).creates_groups:
            return False
        code = RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP
        body = partial(encode_body, config)
        response = await self._masters.ask(name, code, None, deadline, body)
        if response.code:
            raise refusal_of(name, response)
        return True
