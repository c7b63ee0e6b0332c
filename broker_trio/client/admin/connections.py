"""Lists connected producers and consumers, and finds the groups that have consumed a message.

`Connections` is `mq.admin.connections`. A client is connected to several brokers, so the brokers'
responses are merged by client id.

`tracks` judges whether a group has consumed a message. It uses the group's committed offset, the
subscriptions of its members, and the copies that a failed message leaves: in a delay level, in the
retry topic, or among the dead letters. For a group that pops, it also reads the message's
reservation.

An offset beyond a message does not prove its delivery, and today's filter may not be the one that
read it. So "consumed" also needs that the broker has recorded no skip or filter that covers it.
"""

from collections import Counter
from typing import Literal, NamedTuple, final

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.dead_letters import DeadLetters, cause_of, origin_topic
from broker_trio.client.admin.messages import Messages
from broker_trio.client.admin.offsets import Lag, Offsets
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.errors import BrokerRefused, ClientError
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.hashes import tags_code
from broker_trio.model.message import PROPERTY_REAL_TOPIC, MessageExt
from broker_trio.model.names import SCHEDULE_TOPIC, dlq_topic, is_dlq, retry_topic
from broker_trio.model.sql.compiler import compile_sql
from broker_trio.model.subscription import SQL92, SubscriptionData
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.connection import (
    ClientConnection,
    ConsumerConnection,
    decode_producer_connection,
    decode_producer_table,
)
from broker_trio.wire.bodies.offsets import OffsetWrapper, UndeliveredRange
from broker_trio.wire.bodies.running import RunningInfo
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.headers.client import (
    GetConsumerConnectionListRequestHeader,
    GetConsumerRunningInfoRequestHeader,
    GetProducerConnectionListRequestHeader,
)
from broker_trio.wire.records.properties import format_properties

RELAY_S = 10.0  # how long a broker waits for a client to which it forwards a request
NOT_RECORDED = "the broker has no record of whether it was delivered"
BY_READER = "by the filter of the member that read its queue"
Verdict = Literal[
    "consumed", "waiting", "not started", "other tags", "filtered out", "not subscribed",
    "retrying", "dead letter", "before the group's start", "skipped", "passed",
]  # fmt: skip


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


class Track(NamedTuple):
    """Whether one group has consumed a message. `place`: its committed offset, -1 without one.

    `detail`: the cause of a dead letter, the number of an attempt, or why the verdict is doubtful.
    """

    group: str
    verdict: Verdict
    place: int
    detail: str = ""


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
        self._offsets = offsets
        self._messages = messages
        self._dead_letters = dead_letters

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

        asked = (await ask_each(await self._brokers.masters(), one)).some()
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

        asked = await ask_each(await self._brokers.masters(), one)
        return _members(group, "producer", asked.some())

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

        asked = (await ask_each(await self._brokers.masters(), one)).some()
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
        names = await self._broker_of(message)
        found = []
        for group in groups:
            online = await self.consumers(group)
            lag = await self._offsets.lag(group, message.topic)
            track = judge(message, lag, online, names)
            if lag.is_popped and track.verdict in {"consumed", "waiting", "not started"}:
                track = await self._judge_popped(message, lag, names, track)
            if track.verdict == "consumed":
                track = judge_passed(message, _list_undelivered(message, lag, names), track)
            copies, problem = await self._copies(message, group)
            if copies:
                latest = max(copies, key=lambda one: (one.store_timestamp_ms, one.physical_offset))
                track = await self._judge_copy(latest, track)
            doubts = [track.detail, problem]
            if online is not None and online.disagreement:
                doubts.append(f"its members disagree: {online.disagreement}")
            found.append(track._replace(detail="; ".join(filter(None, doubts))))
        return found

    async def _judge_popped(
        self, message: MessageExt, lag: Lag, broker_names: set[str], track: Track
    ) -> Track:
        """Judge a popped message: it is consumed if it was delivered and has no reservation."""
        queues = [
            queue
            for queue, progress in lag.queues.items()
            if progress.is_popped
            and queue.queue_id == message.queue_id
            and (not broker_names or queue.broker_name in broker_names)
        ]
        # The group does not pop this queue, or several brokers have a queue with that id. The
        # verdict from the committed offset (`track`) then stands.
        if len(queues) != 1:
            return track._replace(detail="doubtful: its broker is not known" if queues else "")
        address = (await self._brokers.masters()).get(queues[0].broker_name)
        offset = message.queue_offset
        if address is None:
            return track._replace(detail="doubtful: its broker has no master")
        found = await self._offsets.leases(lag.group, queues[0], address, offset)
        reservation = next((one for one in found.leases if one.offset == offset), None)
        # Without a reservation it is either acknowledged or still to come. The `cursor` is the
        # first offset that was never delivered.
        if reservation is None:
            return track._replace(verdict="consumed" if offset < found.cursor else "waiting")
        # No consumer has the message: it waits for its next attempt.
        if reservation.is_waiting:
            due = "is not due yet" if reservation.due_in_ms else "is due"
            return track._replace(
                verdict="retrying", detail=f"attempt {reservation.attempt + 1} {due}"
            )
        holder = f" at {reservation.holder}" if reservation.holder else ""
        return track._replace(
            verdict="waiting", detail=f"attempt {reservation.attempt} is in flight{holder}"
        )

    async def _broker_of(self, message: MessageExt) -> set[str]:
        replica = await self._brokers.replica_at(message.store_host)
        return set() if replica is None else {replica.broker_name}

    async def _copies(self, message: MessageExt, group: str) -> tuple[list[MessageExt], str]:
        """The copies that the group's failures have made, and why some may be missing."""
        if not message.uniq_key:
            return [], "retries unknown: the message has no unique key"
        masters = await self._brokers.masters()  # a new topic may have no route yet
        found: list[MessageExt] = []
        problem = ""
        for topic in (SCHEDULE_TOPIC, retry_topic(group), dlq_topic(group)):
            try:
                found += await self._messages.by_key(topic, message.uniq_key, brokers=masters)
            except ClientError as error:
                problem = f"retries unknown: {error}"
        return [
            one
            for one in found
            if origin_topic(one) == message.topic
            and (
                one.topic != SCHEDULE_TOPIC
                or one.properties.get(PROPERTY_REAL_TOPIC) == retry_topic(group)
            )
        ], problem

    async def _judge_copy(self, copy: MessageExt, track: Track) -> Track:
        group = track.group
        attempt = f"attempt {copy.reconsume_times + 1}"
        if is_dlq(copy.topic):
            cause = cause_of(copy, await self._dead_letters.attempts_max(group))
            return track._replace(verdict="dead letter", detail=cause)
        if copy.topic == SCHEDULE_TOPIC:
            return track._replace(verdict="retrying", detail=f"{attempt} is not due yet")
        lag = await self._offsets.lag(group, copy.topic)
        names = await self._broker_of(copy)
        if judge(copy, lag, None, names).place > copy.queue_offset:
            consumed = track._replace(verdict="consumed", detail=f"at {attempt}")
            return judge_passed(copy, _list_undelivered(copy, lag, names), consumed)
        return track._replace(verdict="retrying", detail=f"{attempt} is due")


def judge(
    message: MessageExt, lag: Lag, online: ConsumerGroup | None, broker_names: set[str]
) -> Track:
    """Whether the group has consumed the message, by its subscription and its committed offset.

    The offset is that at the message's broker, or the highest of all if that one is not registered.
    """
    found = _list_progress(message, lag, broker_names)
    queues = [(progress.consumer_offset, progress.start_offset or 0) for progress in found]
    # `committed` is -1 if the group has no such queue. `start` is where it began, or 0 if unknown.
    committed, start = max(queues, default=(-1, 0))
    if message.queue_offset < start:
        return Track(lag.group, "before the group's start", committed)
    # Members that differ have no common subscription. A broker's own record replaces it, if any.
    is_recorded = any(progress.undelivered is not None for progress in found)
    common = None if online is not None and online.disagreement and is_recorded else online
    wanted = None if common is None else common.subscriptions.get(message.topic)
    # Members are online, but the group's subscriptions lack the topic. That proves nothing for a
    # group that pops, because its members may subscribe to different topics.
    if common is not None and wanted is None and not lag.is_popped:
        return Track(lag.group, "not subscribed", committed)
    if wanted is not None and wanted.tags_set and message.tags not in wanted.tags_set:
        return Track(lag.group, "other tags", committed)
    if wanted is not None and _is_filtered_out(message, wanted):
        return Track(lag.group, "filtered out", committed)
    # Brokers report 0 also for a group that has committed nothing. So 0 counts as a start only
    # while a member is online.
    if committed < 0 or (committed == 0 and online is None):
        return Track(lag.group, "not started", committed)
    return Track(
        lag.group, "consumed" if committed > message.queue_offset else "waiting", committed
    )


def judge_passed(message: MessageExt, ranges: list[UndeliveredRange], track: Track) -> Track:
    """Correct the verdict "consumed" by what the broker has recorded about the message's offset."""
    for one in ranges:
        if not one.begin <= message.queue_offset < one.end:
            continue
        if one.cause == "unknown":
            return track._replace(verdict="passed", detail=NOT_RECORDED)
        if one.cause != "filtered":
            return track._replace(verdict="skipped", detail=f"cause: {one.cause}")
        if one.codes is not None and tags_code(message.tags or "") not in one.codes:
            return track._replace(verdict="other tags", detail=BY_READER)
        wanted = SubscriptionData(message.topic, one.expression or "", expression_type=SQL92)
        if one.expression is not None and _is_filtered_out(message, wanted):
            return track._replace(verdict="filtered out", detail=BY_READER)
    return track


def _list_progress(message: MessageExt, lag: Lag, broker_names: set[str]) -> list[OffsetWrapper]:
    """The group's progress in the message's queue; at each broker, if the message's is unknown."""
    return [
        progress
        for queue, progress in lag.queues.items()
        if queue.queue_id == message.queue_id
        and (not broker_names or queue.broker_name in broker_names)
    ]


def _list_undelivered(
    message: MessageExt, lag: Lag, broker_names: set[str]
) -> list[UndeliveredRange]:
    found = _list_progress(message, lag, broker_names)
    return [one for progress in found for one in progress.undelivered or ()]


def _is_filtered_out(message: MessageExt, wanted: SubscriptionData) -> bool:
    if wanted.expression_type != SQL92:
        return False
    try:
        selector = compile_sql(wanted.sub_string)
    except ValueError:  # brokers refuse this group's pulls, so the message is still waiting
        return False
    return not selector.matches(format_properties(message.properties))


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
