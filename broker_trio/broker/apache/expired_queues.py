"""Asks an Apache master for the offsets of queues that have no message in the copied log.

The master's retention may have deleted all messages of a queue before the copy began. After a
promotion such a queue would begin at 0 again, and a running consumer would skip the new messages.
Our own masters send these offsets unasked.

A *queue sweep* goes once through all queues of the slave, and asks for each empty one.
tables.py runs it.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator
from itertools import islice
from operator import attrgetter
from typing import Final, final

import structlog

from broker_trio.broker.pair.stream.table_sync import Tables
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.frames.command import Command

QUEUES_A_ROUND: Final = 500
OFFSET_DIGITS_MAX: Final = 18

log = structlog.get_logger("classic")


@final
class ExpiredQueues:
    """Asks for the offsets of a slave's empty queues, once for each connection to the master."""

    def __init__(
        self, call: Callable[[int, dict[str, str]], Awaitable[Command]], tables: Tables
    ) -> None:
        self._call = call
        self._store = tables.store
        self._connection: object = None
        self._left: Iterator[tuple[str, int]] = iter(())
        self._part: list[tuple[str, int]] = []  # What a failed round leaves here is asked again.
        self._was_refused = False
        self.has_ended = False

    @property
    def knows_all_ends(self) -> bool:
        """Whether all queues' ends are known, from a complete log or from a finished sweep."""
        return self._store.log.min_offset == 0 or (self.has_ended and not self._was_refused)

    async def sweep(self, connection: object, topics: Iterable[TopicConfig]) -> None:
        """Check the next `QUEUES_A_ROUND` queues. A new `connection` restarts the sweep.

        Raises `OSError`, and whatever `call` raises.
        """
        if self._store.log.min_offset == 0:  # A log that is complete shows where every queue ends.
            self.has_ended = True
            return
        if connection is not self._connection:
            self._connection = connection
            self._left = self._list_queues(topics)
            if connection is not None:
                self.has_ended = False
        queues = self._store.queues
        self._part = self._part or list(islice(self._left, QUEUES_A_ROUND))
        self.has_ended |= not self._part and connection is not None
        while self._part:
            topic, queue_id = self._part[-1]
            if queues.min_offset(topic, queue_id) == queues.max_offset(topic, queue_id):
                queues.continue_at(topic, queue_id, await self._ask_start(topic, queue_id))
            self._part.pop()

    def _list_queues(self, topics: Iterable[TopicConfig]) -> Iterator[tuple[str, int]]:
        """Yield all queues, small topics first: Apache's unused BenchmarkTest has 1,024."""
        for config in sorted(topics, key=attrgetter("write_queue_nums")):
            for queue_id in range(max(config.read_queue_nums, config.write_queue_nums)):
                yield config.topic_name, queue_id

    async def _ask_start(self, topic: str, queue_id: int) -> int:
        """The queue's first offset at the master, or 0 if the master does not report it."""
        ext = {"topic": topic, "queueId": str(queue_id), "lo": "false"}  # lo: of a static topic
        response = await self._call(RequestCode.GET_MIN_OFFSET, ext)
        if response.code == ResponseCode.SUCCESS:
            text = str(response.ext.get("offset"))
            return int(text) if text.isdecimal() and len(text) <= OFFSET_DIGITS_MAX else 0
        if not self._was_refused:
            self._was_refused = True
            hint = "allow request 31, or a queue whose messages have expired may begin at 0 again"
            log.warning("classic.queue_starts_refused", remark=response.remark, hint=hint)
        return 0
