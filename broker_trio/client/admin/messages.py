"""Finds stored messages by id, key or time, reads them from any offset, and resends one.

`Messages` is `mq.admin.messages`. A message has two ids: the producer's id, or *unique key*, and
the *offset message id*, which encodes a broker's address and an offset of its commit log.

No group's offsets change: messages are read as group TOOLS_CONSUMER, which every broker has, and
nothing is committed.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final, NamedTuple, Self, final

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.offsets import Offsets
from broker_trio.client.admin.problems import ForeignMessageId, NoSuchMessage
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.consume.group_calls import GroupCalls
from broker_trio.client.errors import BodyUnreadable, BrokerRefused
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.hosts import decode_message_id
from broker_trio.model.message import MessageExt
from broker_trio.model.names import TOOL_GROUP, TRACE_TOPIC
from broker_trio.model.route import MessageQueue
from broker_trio.wire.headers.query import QueryMessageRequestHeader, ViewMessageRequestHeader
from broker_trio.wire.headers.send import ConsumerSendMsgBackRequestHeader
from broker_trio.wire.records.record import decode_record, decode_records
from broker_trio.wire.records.traces import TraceStep, decode_steps, in_order

LATEST_MS: Final = (1 << 63) - 1  # the end of a time range that has no upper limit
PORT_MAX: Final = 65_535
RETRIES_UNLIMITED: Final = (1 << 31) - 1
PAGE: Final = 32
TRACES_MAX: Final = 512  # trace messages that are read for one message
TRACE_BYTES_MAX: Final = 1 << 20  # of one unpacked trace message, which any account may write


class Page(NamedTuple):
    """The messages of one read. `at_end`: the queue has no further message now."""

    messages: list[MessageExt]
    next_offset: int
    at_end: bool


@final
@with_plain_arguments
class Messages:
    """The stored messages of one cluster."""

    def __init__(self, calls: Calls, brokers: Brokers, offsets: Offsets) -> None:
        self._calls = calls
        self._brokers = brokers
        self._offsets = offsets

    # -- by id and key -------------------------------------------------------------------------

    async def by_id(self, message_id: str) -> MessageExt:
        """The message with this offset message id, from the broker whose address the id contains.

        Only brokers of this cluster are asked, because a unique key consists of hex digits, too,
        and would name the address of an unrelated host. Raises `ForeignMessageId` for any other id,
        and `NoSuchMessage` if the broker has no message there.
        """
        address, offset = await self.place_of(message_id)
        header = ViewMessageRequestHeader(offset=offset)
        try:
            response = await self._calls.ask(address, RequestCode.VIEW_MESSAGE_BY_ID, header)
        except BrokerRefused as refusal:
            if refusal.code == ResponseCode.SYSTEM_ERROR:
                raise NoSuchMessage(
                    f"no message {message_id}: {address} has none at {offset} of its log "
                    f"({refusal.remark or 'no reason given'})"
                ) from refusal
            raise
        return decode_record(response.body)

    async def place_of(self, message_id: str) -> tuple[str, int]:
        """(registered address, physical offset) of an offset message id of this cluster.

        Raises `ForeignMessageId`.
        """
        try:
            address, offset = decode_message_id(message_id)
        except RemoteProtocolError as error:
            raise ForeignMessageId(message_id, str(error)) from error
        if not 0 < int(address.rpartition(":")[2]) <= PORT_MAX:  # a unique key has no port there
            raise ForeignMessageId(message_id, "it is a producer's message id, which needs a topic")
        replica = await self._brokers.replica_at(address)
        if replica is None:
            raise ForeignMessageId(message_id, f"no broker is registered at {address}")
        return replica.address, offset

    async def by_key(
        self,
        topic: str,
        key: str,
        *,
        unique: bool = False,
        begin_ms: int = 0,
        end_ms: int = LATEST_MS,
        count_max: int = 64,
        brokers: Mapping[str, str] | None = None,
    ) -> list[MessageExt]:
        """The messages with this key, from every broker of the topic, oldest first.

        `unique`: the key is a producer's message id. `brokers`: the addresses to ask by name,
        instead of the topic's. Raises `NoRoute`, and `BrokerRefused` while a broker that may have
        such a message is still building its key index, as after a restore.
        """
        header = QueryMessageRequestHeader(
            topic=topic,
            key=key,
            max_num=count_max,
            begin_timestamp=begin_ms,
            end_timestamp=end_ms,
            unique_key_query=unique,
        )

        async def one(address: str) -> list[MessageExt]:
            response = await self._calls.ask(
                address,
                RequestCode.QUERY_MESSAGE,
                header,
                accept=(ResponseCode.SUCCESS, ResponseCode.QUERY_NOT_FOUND),
            )
            return decode_records(response.body) if response.code == ResponseCode.SUCCESS else []

        asked = await ask_each(brokers or await self._brokers.readable_of_topic(topic), one)
        found = [each for messages in asked.some().values() for each in messages]
        # SYSTEM_BUSY comes from a broker that is building its key index, so the result may lack
        # messages. That is an error, unless the one message with this unique key was found
        # elsewhere.
        if not (unique and found):
            for problem in asked.problems.values():
                if isinstance(problem, BrokerRefused) and problem.code == ResponseCode.SYSTEM_BUSY:
                    raise problem
        return sorted(found, key=lambda each: each.store_timestamp_ms)[:count_max]

    async def resend(self, message: MessageExt, group: str, broker: str) -> None:
        """Deliver a message of this broker to one group again, as a retry with the shortest delay.

        Each call adds a copy. Groups that read no retry topic, such as broadcasts, get nothing.
        """
        header = ConsumerSendMsgBackRequestHeader(
            offset=message.physical_offset,
            group=group,
            delay_level=1,
            max_reconsume_times=RETRIES_UNLIMITED,  # or else it might become a dead letter at once
        )
        masters = await self._brokers.masters(broker=broker)
        await self._calls.ask(masters[broker], RequestCode.CONSUMER_SEND_MSG_BACK, header)

    async def trace(self, message_id: str) -> list[TraceStep]:
        """The steps that clients have traced for a producer's message id, in the order of time.

        Raises `NoRoute` if the cluster has no trace topic.
        """
        steps: list[TraceStep] = []
        for found in await self.by_key(TRACE_TOPIC, message_id, count_max=TRACES_MAX):
            with suppress(BodyUnreadable):  # as `decode_steps` leaves out unreadable steps
                steps += decode_steps(found.body_within(TRACE_BYTES_MAX), found.born_host)
        return in_order([step for step in steps if step.message_id == message_id])

    # -- by offset and time -----------------------------------------------------------------------

    async def read(
        self,
        queue: MessageQueue,
        address: str,
        offset: int,
        count: int = PAGE,
    ) -> Page:
        """Messages of one queue from `offset` on.

        Raises `BrokerRefused` with code 16 if the topic may not be read.
        """
        pulled = await GroupCalls(self._calls, TOOL_GROUP).pull(
            address, queue, offset, count=min(count, PAGE)
        )
        return Page(pulled.messages, pulled.next_offset, pulled.at_end)

    def walk(self, queue: MessageQueue, address: str, offset: int, end: int) -> "Walk":
        """The messages of one queue from `offset` to below `end`: `async for message in …`."""
        return Walk(self, queue, address, offset, end)

    async def newest(
        self, topic: str, count: int, *, queue_id: int | None = None, offset: int | None = None
    ) -> list[MessageExt]:
        """The last `count` messages of each queue, or those from `offset` on. Raises `NoRoute`."""
        found: list[MessageExt] = []
        for queue, address in (await self._offsets.queues(topic, queue_id)).items():
            low, high = await self._offsets.bounds(queue, address)
            begin = max(low, high - count) if offset is None else offset
            if low <= begin < high:
                found += (await self.read(queue, address, begin, count)).messages[:count]
        return found

    async def by_time(
        self, topic: str, begin_ms: int, end_ms: int, count_max: int
    ) -> list[MessageExt]:
        """The first messages stored from `begin_ms` to `end_ms`, oldest first. Raises `NoRoute`."""
        found: list[MessageExt] = []
        for queue, address in (await self._offsets.queues(topic)).items():
            begin = await self._offsets.at_time(queue, address, begin_ms)
            _, high = await self._offsets.bounds(queue, address)
            taken = 0
            async for message in self.walk(queue, address, begin, high):
                if message.store_timestamp_ms > end_ms or taken == count_max:
                    break
                if message.store_timestamp_ms >= begin_ms:
                    found.append(message)
                    taken += 1
        return sorted(found, key=lambda each: each.store_timestamp_ms)[:count_max]


@final
class Walk:
    """Iterates over the messages of a queue page by page. The loop may be left at any time."""

    def __init__(
        self,
        messages: Messages,
        queue: MessageQueue,
        address: str,
        offset: int,
        end: int,
    ) -> None:
        self._messages = messages
        self._queue = queue
        self._address = address
        self._offset = offset
        self._end = end
        self._page: list[MessageExt] = []  # newest first

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> MessageExt:
        while not self._page:
            if self._offset >= self._end:
                raise StopAsyncIteration
            page = await self._messages.read(self._queue, self._address, self._offset)
            self._page = [m for m in reversed(page.messages) if m.queue_offset < self._end]
            moved = page.next_offset > self._offset
            self._offset = page.next_offset if moved and not page.at_end else self._end
        return self._page.pop()
