"""Answers the requests by which consumers read and commit their offsets."""

from typing import Any, final

from broker_trio.broker.tables.groups import BrokerGroups, no_group
from broker_trio.broker.tables.offsets import ConsumerOffsets
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.names import GROUP_LENGTH_MAX
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.store.queues.units import Unit, decode_unit
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import READ, SUB, UPDATE, named
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.headers.offset import (
    QueryConsumerOffsetRequestHeader,
    QueryConsumerOffsetResponseHeader,
    UpdateConsumerOffsetRequestHeader,
)


@final
class OffsetRequests:
    """Checks the offset requests of consumers; `ConsumerOffsets` keeps the offsets."""

    def __init__(
        self,
        offsets: ConsumerOffsets,
        topics: BrokerTopics,
        groups: BrokerGroups,
        store: Store,
        *,
        memory_bytes: int,
    ) -> None:
        """A message within `memory_bytes` of the commit log's end counts as being in memory."""
        self._offsets, self._topics, self._groups, self._store = offsets, topics, groups, store
        self._memory_bytes = memory_bytes

    def routes(self) -> tuple[Route[Any], ...]:
        return (
            Route(RequestCode.QUERY_CONSUMER_OFFSET, QueryConsumerOffsetRequestHeader, self.query,
                  named(READ, "topic", "consumerGroup"), "coordinates", processor="offset"),
            Route(RequestCode.UPDATE_CONSUMER_OFFSET, UpdateConsumerOffsetRequestHeader,
                  self.update, named(SUB + UPDATE, "topic", "consumerGroup"), "commits",
                  processor="offset"),
        )  # fmt: skip

    def query(
        self, _request: Request, header: QueryConsumerOffsetRequestHeader
    ) -> Response | Later:
        """QUERY_CONSUMER_OFFSET (14). Without a commit, QUERY_NOT_FOUND (22) lets the client choose
        its start. In a young queue the answer is its first offset, which clients rely on."""
        offset = self._offsets.query(header.consumer_group, header.topic, header.queue_id)
        if offset >= 0:
            return _found(offset)
        queue = self._store.queues.get(header.topic, header.queue_id)
        if queue is not None and len(header.consumer_group) <= GROUP_LENGTH_MAX:
            self._offsets.expect_start(header.consumer_group, header.topic, header.queue_id)
        if (
            header.set_zero_if_not_found is False
            or queue is None
            or queue.min_offset == queue.max_offset
        ):
            raise _no_offset(header)
        unit = queue.unit_at(0)
        if unit is not None:
            return self._young(header, 0, unit)

        async def later() -> Response:
            first = queue.min_offset
            is_recreated = header.topic in self._store.queues.deletions.topics  # within this log
            if not is_recreated and not await queue.has_its_first():
                raise _no_offset(header)
            return self._young(header, first, decode_unit(await queue.units(first, 1)))

        return later

    def _young(
        self, header: QueryConsumerOffsetRequestHeader, first: int, unit: Unit | None
    ) -> Response:
        """Answer the queue's first offset if that message is recent enough to be in memory."""
        if unit is None or self._store.log.max_offset - unit.physical_offset > self._memory_bytes:
            raise _no_offset(header)
        return _found(first)

    def update(self, _request: Request, header: UpdateConsumerOffsetRequestHeader) -> Response:
        """UPDATE_CONSUMER_OFFSET (15): commit, at most the queue's end, so no message is skipped.
        While a reset is pending nothing is stored, and the answer is SUCCESS with a remark."""
        group, topic, queue_id = header.consumer_group, header.topic, header.queue_id
        if self._groups.get(group) is None:
            raise no_group(group)
        config = self._topics.require(topic)
        queues = max(config.read_queue_nums, config.write_queue_nums)
        if not 0 <= queue_id < queues or header.commit_offset < 0:
            raise Refused(
                ResponseCode.INVALID_PARAMETER,
                f"offset {header.commit_offset} of topic [{topic}] queue {queue_id} is impossible: "
                f"the topic has {queues} queues",
            )
        end = self._store.queues.max_offset(topic, queue_id)
        if not self._offsets.commit_within(group, topic, queue_id, header.commit_offset, end):
            return Response(remark="a server-side reset of this queue is pending")
        return Response()


def _found(offset: int) -> Response:
    return Response(ext=to_ext(QueryConsumerOffsetResponseHeader(offset=offset)))


def _no_offset(header: QueryConsumerOffsetRequestHeader) -> Refused:
    return Refused(
        ResponseCode.QUERY_NOT_FOUND,
        f"group [{header.consumer_group}] has no offset for topic [{header.topic}] "
        f"queue {header.queue_id}, maybe this group consumes it for the first time",
    )
