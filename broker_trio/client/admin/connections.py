"""Lists connected producers and consumers, and finds the groups that have consumed a message.

`Connections` is `mq.admin.connections`. A client is connected to several brokers, so the brokers'
responses are merged by client id.

tracks.py finds what has become of a message in a group.
"""

from collections import Counter
from typing import Literal, NamedTuple, final

from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.dead_letters import DeadLetters
from broker_trio.client.admin.messages import Messages
from broker_trio.client.admin.offsets import Offsets
from broker_trio.client.admin.tracks import MessageTracker, Track, TrackSources
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.errors import BrokerRefused
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.message import MessageExt
from broker_trio.model.subscription import SubscriptionData
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.connection import (
    ClientConnection,
    ConsumerConnection,
    decode_producer_connection,
    decode_producer_table,
)
from broker_trio.wire.bodies.running import RunningInfo
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.headers.client import (
    GetConsumerConnectionListRequestHeader,
    GetConsumerRunningInfoRequestHeader,
    GetProducerConnectionListRequestHeader,
)

RELAY_S = 10.0  # how long a broker waits for a client to which it forwards a request


class Member(NamedTuple):
    """One client in one group, and the brokers that it is connected to."""

    group: str
    kind: Literal["producer", "consumer"]
    client_id: str
    address: str
    language: str
    version: int
    brokers: tuple[str, ...]


class ConsumerGroup(NamedTuple):
    """A consumer group with members online. Its settings are from the latest heartbeat.

    `disagreement`: how the subscriptions of its members differ; Apache's brokers do not report it.
    `has_waiting_queue`: the group's filter wait has stopped a queue.
    """

    group: str
    members: list[Member]
    subscriptions: dict[str, SubscriptionData]
    consume_type: str
    message_model: str
    consume_from: str
    disagreement: str | None = None
    has_waiting_queue: bool = False

    @property
    def is_broadcasting(self) -> bool:
        return self.message_model == "BROADCASTING"


@final
@with_plain_arguments
class Connections:
    """The clients that are connected to the cluster's masters."""

    def __init__(
        self,
        calls: Calls,
        brokers: Brokers,
        offsets: Offsets,
        messages: Messages,
        dead_letters: DeadLetters,
    ) -> None:
        self._calls = calls
        self._brokers = brokers
        self._sources = TrackSources(calls, brokers, offsets, messages, dead_letters)

    async def consumers(self, group: str) -> ConsumerGroup | None:
        """The group with its members on all masters; None if no member is online."""
        header = GetConsumerConnectionListRequestHeader(consumer_group=group)

        async def one(address: str) -> ConsumerConnection | None:
            try:
                response = await self._calls.ask(
                    address, RequestCode.GET_CONSUMER_CONNECTION_LIST, header
                )
            except BrokerRefused as refusal:
                if refusal.code == ResponseCode.CONSUMER_NOT_ONLINE:
                    return None
                raise
            return decode_body(response.body, response.serialize, ConsumerConnection)

        asked = (await self._brokers.read_each(one, needs_master=True)).answers
        online = {name: found for name, found in asked.items() if found is not None}
        if not online:
            return None
        last = next(reversed(online.values()))
        subscriptions = {
            topic: data
            for each in online.values()
            for topic, data in each.subscription_table.items()
        }
        return ConsumerGroup(
            group,
            _members(group, "consumer", {name: o.connection_set for name, o in online.items()}),
            dict(sorted(subscriptions.items())),
            last.consume_type or "",
            last.message_model or "",
            last.consume_from_where or "",
            next((each.disagreement for each in online.values() if each.disagreement), None),
            any(each.has_waiting_queue for each in online.values()),
        )

    async def producers(self, group: str = "") -> list[Member]:
        """The producers of one group, or of all, on all masters."""
        if not group:
            return await self._fetch_producers()
        header = GetProducerConnectionListRequestHeader(producer_group=group)

        async def one(address: str) -> list[ClientConnection]:
            try:
                response = await self._calls.ask(
                    address, RequestCode.GET_PRODUCER_CONNECTION_LIST, header
                )
            except BrokerRefused as refusal:
                if refusal.code == ResponseCode.SYSTEM_ERROR:  # no member is online
                    return []
                raise
            return decode_producer_connection(response.body, response.serialize)

        asked = await self._brokers.read_each(one, needs_master=True)
        return _members(group, "producer", asked.answers)

    async def _fetch_producers(self) -> list[Member]:
        async def one(address: str) -> dict[str, list[ClientConnection]]:
            response = await self._calls.ask(address, RequestCode.GET_ALL_PRODUCER_INFO)
            table = decode_producer_table(response.body, response.serialize)
            return {
                group: [
                    ClientConnection(
                        each.client_id, each.remote_ip.lstrip("/"), each.language, each.version
                    )
                    for each in producers
                ]
                for group, producers in table.items()
            }

        asked = (await self._brokers.read_each(one, needs_master=True)).answers
        groups = sorted({group for table in asked.values() for group in table})
        return [
            member
            for group in groups
            for member in _members(
                group, "producer", {name: table.get(group, []) for name, table in asked.items()}
            )
        ]

    async def running_info(
        self, group: str, client_id: str, *, stacks: bool = False
    ) -> RunningInfo | None:
        """The state of a consumer, asked through the first master that it is connected to.

        None if it is connected to none. Raises `BrokerRefused` with code 207 if it does not
        respond.
        """
        found = await self.consumers(group)
        member = (
            next((m for m in found.members if m.client_id == client_id), None) if found else None
        )
        if member is None:
            return None
        masters = await self._brokers.masters()
        return await self.running_info_at(masters[member.brokers[0]], member, stacks=stacks)

    async def running_info_at(
        self, address: str, member: Member, *, stacks: bool = False
    ) -> RunningInfo:
        """The state of a member, asked through the broker at this address."""
        header = GetConsumerRunningInfoRequestHeader(
            consumer_group=member.group, client_id=member.client_id, jstack_enable=stacks
        )
        response = await self._calls.ask(
            address, RequestCode.GET_CONSUMER_RUNNING_INFO, header, longer_s=RELAY_S
        )
        # The broker forwards the consumer's body unchanged: it is always JSON.
        written = Serialize.JSON if response.body[:1] == b"{" else response.serialize
        return decode_body(response.body, written, RunningInfo)

    async def tracks(self, message: MessageExt, groups: list[str]) -> list[Track]:
        """Whether each group has consumed the message, or has failed to."""
        return [
            await MessageTracker(self._sources, message, group, await self.consumers(group)).track()
            for group in groups
        ]


def _members(
    group: str, kind: Literal["producer", "consumer"], by_broker: dict[str, list[ClientConnection]]
) -> list[Member]:
    """One `Member` for each client, with all of its brokers.

    If one broker lists a client id three times, three clients share that id, and each gets a
    `Member`.
    """
    found: dict[tuple[str, int], Member] = {}
    for broker, connections in by_broker.items():
        seen = Counter[str]()
        for each in sorted(connections, key=lambda one: one.client_addr):
            seen[each.client_id] += 1
            key = (each.client_id, seen[each.client_id])
            known = found.get(key)
            found[key] = Member(
                group,
                kind,
                each.client_id,
                each.client_addr,
                each.language or "",
                each.version,
                (*(known.brokers if known else ()), broker),
            )
    return [found[key] for key in sorted(found)]
