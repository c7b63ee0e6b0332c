"""Keeps retries and dead letters off a broker whose retention is too short for their topic.

An orderly Java consumer sends a message that it gives up to the group's retry topic, on any broker.
So a broker that does not serve the message's topic asks those that do for its retention. If that is
longer than its own, it refuses with a code at which the client tries the next broker.

It refuses only while a better broker takes the group's retries. Otherwise the consumer's queue
would be blocked, and so the message is stored here, where `doctor` finds a dead letter.
"""

from typing import Final, NamedTuple, final

import trio

from broker_trio.broker.route_lookup import RouteLookup
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model import names
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.route import MASTER_ID, Perm
from broker_trio.model.settings.placement import retention_hours_of, retention_text
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.runtime.seams import Clock
from broker_trio.store.retention import Retention
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.topic_config import TopicConfigAndQueueMapping
from broker_trio.wire.frames.command import Command

LOOKUP_S: Final = 2.0  # Java gives a send and its repetitions 3 s.
CACHED_S: Final = 10.0
CACHED_MAX: Final = 10_000  # The oldest entry makes room, and is looked up again when needed.


class RetriedTopic(NamedTuple):
    """A group, and a topic of which it has failed to consume a message."""

    group: str
    topic: str


class PlacementUnknown(Exception):
    """The send must be handled again after `RetryPlacement.look_up`."""

    def __init__(self, key: RetriedTopic) -> None:
        self.key = key


class TopicRetentions(NamedTuple):
    """A topic's cached retention in hours on each other broker that takes the group's retries."""

    hours: dict[str, int]
    expires_at: float


@final
class RetryPlacement:
    """Decides whether this broker may store a message that is sent to a retry topic."""

    def __init__(
        self,
        *,
        topics: BrokerTopics,
        retention: Retention,
        lookup: RouteLookup,
        client: RemotingClient,
        clock: Clock,
        broker_name: str,
    ) -> None:
        self._topics = topics
        self._retention = retention
        self._lookup = lookup
        self._client = client
        self._clock = clock
        self._broker_name = broker_name
        self._cache: dict[RetriedTopic, TopicRetentions] = {}

    def check(self, key: RetriedTopic) -> None:
        """Raise `Refused` if the message belongs on another broker, or `PlacementUnknown`."""
        if self._serves(key.topic) or not self._lookup.nameservers or not _is_legal(key.topic):
            return
        known = self._cache.get(key)
        if known is None or known.expires_at <= self._clock.monotonic():
            raise PlacementUnknown(key)
        own_hours = self._retention.config.retention_hours
        if better := sorted(name for name, hours in known.hours.items() if hours > own_hours):
            raise Refused(
                ResponseCode.SERVICE_NOT_AVAILABLE,
                f"topic {key.topic} has a retention of {retention_text(known.hours[better[0]])}, "
                f"and {self._broker_name} keeps messages for {retention_text(own_hours)}: "
                f"send its retries and dead letters to {' or '.join(better)}",
            )

    def _serves(self, topic: str) -> bool:
        """Return whether the topic is writable here, or has a retention of its own here.

        That is true on every broker that a refusal names, so two never refer to each other.
        """
        config = self._topics.get(topic)
        return config is not None and bool(
            config.perm & Perm.WRITE or retention_hours_of(config.attributes)
        )

    async def look_up(self, key: RetriedTopic) -> None:
        """Ask the topic's brokers. Those that do not respond in time are left out."""
        hours: dict[str, int] = {}

        async def ask(name: str, address: str) -> None:
            hours[name] = await self._ask_retention(address, key.topic)

        with trio.move_on_after(LOOKUP_S):
            masters = await self._find_masters(key)
            async with trio.open_nursery() as nursery:
                for name, address in masters.items():
                    nursery.start_soon(ask, name, address)
        self._cache.pop(key, None)
        if len(self._cache) >= CACHED_MAX:
            del self._cache[next(iter(self._cache))]
        self._cache[key] = TopicRetentions(hours, self._clock.monotonic() + CACHED_S)

    async def _find_masters(self, key: RetriedTopic) -> dict[str, str]:
        """Return the topic's other masters to which a client can send the group's retries."""
        route = await self._lookup.find(key.topic, LOOKUP_S)
        retry_route = await self._lookup.find(names.retry_topic(key.group), LOOKUP_S)
        if route is None or retry_route is None:
            return {}
        writable = {one.broker_name for one in retry_route.queue_datas if one.perm & Perm.WRITE}
        return {
            one.broker_name: one.broker_addrs[MASTER_ID]
            for one in route.broker_datas
            if one.broker_name in writable - {self._broker_name} and MASTER_ID in one.broker_addrs
        }

    async def _ask_retention(self, address: str, topic: str) -> int:
        """Ask a broker for the topic's retention in hours. Return 0 if it reports none."""
        command = Command(RequestCode.GET_TOPIC_CONFIG, ext={"topic": topic})
        try:
            response = await self._client.call(address, command)
            if response.code != ResponseCode.SUCCESS:
                return 0
            config = decode_body(response.body, response.serialize, TopicConfigAndQueueMapping)
        except (Unreachable, RemoteProtocolError):
            return 0
        return retention_hours_of(config.attributes)


def _is_legal(topic: str) -> bool:
    try:
        names.check_topic(topic)
    except ValueError:
        return False
    return True
