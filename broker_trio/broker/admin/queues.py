"""Handles the admin requests that inspect the consume queues of a topic.

`time_spans` shows how far a group is behind in time. `corrections` compares a group with the
slowest of the others; unlike Apache's broker, it does not delete the offsets of the groups that the
request excludes. `units` shows raw entries, to trace a message that no consumer gets.
"""

from typing import Any, Final, final

import trio

from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.registrar import BrokerIdentity
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.route import MessageQueue
from broker_trio.model.subscription import SubscriptionData
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.store.queues.units import UNIT
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import GET, compare_offsets, named
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.offsets import QueueTimeSpan, encode_consume_time_span
from broker_trio.wire.bodies.queue import (
    ConsumeQueueBody,
    ConsumeQueueUnit,
    encode_correction_offsets,
)
from broker_trio.wire.headers.admin import QueryConsumeTimeSpanRequestHeader
from broker_trio.wire.headers.offset import (
    QueryConsumeQueueRequestHeader,
    QueryCorrectionOffsetRequestHeader,
)

UNITS_MAX: Final = 1_000
"""The units in one response to QUERY_CONSUME_QUEUE, about 100 KB."""
NEVER: Final = (1 << 63) - 1
"""The correction for a queue in which the compared group is behind all others."""


@final
class QueueAdmin:
    """Handles the admin requests about one topic's queues."""

    def __init__(
        self,
        store: Store,
        clock: Clock,
        topics: BrokerTopics,
        offsets: ConsumerOffsets,
        sessions: Sessions,
        identity: BrokerIdentity,
    ) -> None:
        self._store = store
        self._clock = clock
        self._topics = topics
        self._offsets = offsets
        self._sessions = sessions
        self._identity = identity

    def routes(self) -> tuple[Route[Any], ...]:
        code = RequestCode
        return (
            Route(code.QUERY_CONSUME_TIME_SPAN, QueryConsumeTimeSpanRequestHeader, self.time_spans,
                  named(GET, "topic", "group"), "reads"),
            Route(code.QUERY_CORRECTION_OFFSET, QueryCorrectionOffsetRequestHeader,
                  self.corrections, compare_offsets, "reads",
                  note="unlike Apache, keeps the offsets of the groups that are left out"),
            Route(code.QUERY_CONSUME_QUEUE, QueryConsumeQueueRequestHeader, self.units,
                  named(GET, "topic", "consumerGroup?"), "reads"),
        )  # fmt: skip

    def time_spans(self, request: Request, header: QueryConsumeTimeSpanRequestHeader) -> Later:
        """QUERY_CONSUME_TIME_SPAN (303): store times of first, last and last consumed messages."""
        topic = self._topics.require(header.topic)
        serialize = request.command.serialize

        async def later() -> Response:
            spans = []
            for queue_id in range(topic.write_queue_nums):
                await trio.lowlevel.checkpoint()
                spans.append(await self._span(header.topic, header.group, queue_id))
            return Response(body=encode_consume_time_span(spans, serialize))

        return later

    async def _span(self, topic: str, group: str, queue_id: int) -> QueueTimeSpan:
        queues = self._store.queues
        time_at = self._store.reader.store_time_at
        low = queues.min_offset(topic, queue_id)
        high = queues.max_offset(topic, queue_id)
        first = await time_at(topic, queue_id, low)
        last = await time_at(topic, queue_id, high - 1)
        consumed = self._offsets.query(group, topic, queue_id)
        at = first
        behind = 0
        if consumed > 0:
            at = await time_at(topic, queue_id, consumed - 1)
        if consumed < high:
            waiting = await time_at(topic, queue_id, max(consumed, low))
            behind = self._clock.wall_ms() - waiting if waiting >= 0 else 0
        queue = MessageQueue(topic, self._identity.broker_name, queue_id)
        return QueueTimeSpan(queue, first, last, at, behind)

    def corrections(self, request: Request, header: QueryCorrectionOffsetRequestHeader) -> Response:
        """QUERY_CORRECTION_OFFSET (308): each queue's smallest offset of the included groups.

        A queue gets `NEVER` if the compared group's offset is smaller still.
        """
        left_out = {group for group in (header.filter_groups or "").split(",") if group}
        slowest: dict[int, int] = {}
        for topic, group, committed in self._offsets.items():
            if topic != header.topic or group in left_out:
                continue
            for queue_id, offset in committed.items():
                if offset >= self._store.queues.min_offset(topic, queue_id):
                    slowest[queue_id] = min(offset, slowest.get(queue_id, NEVER))
        for queue_id, smallest in slowest.items():
            compared = self._offsets.query(header.compare_group, header.topic, queue_id)
            if 0 <= compared < smallest:
                slowest[queue_id] = NEVER
        return Response(body=encode_correction_offsets(slowest, request.command.serialize))

    def units(self, request: Request, header: QueryConsumeQueueRequestHeader) -> Later | Response:
        """QUERY_CONSUME_QUEUE (321): up to `UNITS_MAX` units of a queue, from `index` on."""
        topic = header.topic or ""
        queue_id = header.queue_id
        queue = self._store.queues.get(topic, queue_id)
        if queue is None:
            raise Refused(ResponseCode.SYSTEM_ERROR, f"{queue_id}@{topic} is not exist!")
        low = queue.min_offset
        high = queue.max_offset
        if not low <= header.index < high:
            remark = f"Index {header.index} of {queue_id}@{topic} is not exist! [{low}, {high})"
            return Response(remark=remark)  # SUCCESS, as in Apache's broker
        wanted = filter_data = None
        if group := header.consumer_group:
            wanted = self._sessions.subscription(group, topic)
            filter_data = f"{group}@{topic} is not online!" if wanted is None else "null"
        serialize = request.command.serialize
        count = min(max(header.count, 0), UNITS_MAX)

        async def later() -> Response:
            data = await queue.units(header.index, count)
            body = ConsumeQueueBody(low, high, _rows(data, wanted), wanted, filter_data)
            return Response(body=encode_body(body, serialize))

        return later


def _rows(data: bytes, wanted: SubscriptionData | None) -> list[ConsumeQueueUnit]:
    """Decode units; `eval` says whether the subscription matches, and is false without one."""
    return [
        ConsumeQueueUnit(position, size, code, wanted is not None and wanted.matches(code))
        for position, size, code in UNIT.iter_unpack(data)
    ]
