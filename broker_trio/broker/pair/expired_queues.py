"""Asks a master for the offsets of queues that have no message in the slave's copy of the log.

The master's retention may have deleted all messages of a queue before the copy began. After a
promotion such a queue would begin at 0 again, and a running consumer would skip the new messages.
Our masters send these offsets unasked since 0.10.0, so this is for older ones and for Apache's.

A *queue sweep* goes once through all queues of the slave, and asks for each empty one.
`OlderMasterEnds` runs it for an older master of ours, and broker/apache/tables.py for Apache's,
which the logs call `classic`.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from itertools import islice
from operator import attrgetter
from typing import Final, final

import structlog
import trio

from broker_trio.broker.pair.stream.slave import FollowedMaster, Slave
from broker_trio.broker.pair.stream.table_sync import Tables
from broker_trio.model.addresses import HA_OFFSET, neighbour
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import NO_SPACE, RemoteProtocolError
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.topic_config import TopicConfigSerializeWrapper
from broker_trio.wire.frames.command import Command

QUEUES_A_ROUND: Final = 500
OFFSET_DIGITS_MAX: Final = 18
CALL_S: Final = 5.0
RETRY_S: Final = 10.0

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


@final
class OlderMasterEnds:
    """Sweeps the queues of a slave whose master runs a release before 0.10.0.

    Until that is done, a promotion must give each empty queue a loss point
    (broker/consume/loss_causes.py), so that consumers that are further ahead skip no new message.
    """

    def __init__(self, slave: Slave, tables: Tables, client: RemotingClient) -> None:
        self._slave = slave
        self._tables = tables
        self._client = client
        self._attached = trio.Event()
        slave.on_source.append(self._note_attach)

    def _note_attach(self) -> None:
        self._attached.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Sweep after each such attach, until cancelled. Raises `StoreFailed`."""
        task_status.started()
        losses = self._tables.losses
        assert losses is not None
        while True:
            self._attached = trio.Event()
            source = self._slave.source  # the master that is being followed, or None
            # An attach sets `has_unchecked_ends` if the master did not send its queues' offsets.
            # A complete sweep clears it, unless the slave has changed its connection meanwhile.
            if source is not None and losses.has_unchecked_ends:
                try:
                    if await self._sweep(source) and source is self._slave.source:
                        losses.set_unchecked_ends(are_unchecked=False)
                except (Unreachable, trio.TooSlowError, RemoteProtocolError, OSError) as error:
                    log.info("replication.queue_ends_unchecked", problem=str(error))
                    with trio.move_on_after(RETRY_S):
                        await self._attached.wait()
                    continue
            await self._attached.wait()

    async def _sweep(self, source: FollowedMaster) -> bool:
        """Return whether the ends of all queues are known and on disk."""
        call = partial(self._call, source)
        # The slave's own table of topics may not have arrived yet.
        response = await call(RequestCode.GET_ALL_TOPIC_CONFIG, {})
        if response.code != ResponseCode.SUCCESS:
            raise RemoteProtocolError(f"the master does not list its topics: {response.remark}")
        table = decode_body(response.body, response.serialize, TopicConfigSerializeWrapper)
        expired = ExpiredQueues(call, self._tables)
        while not expired.has_ended:
            await expired.sweep(source, table.topic_config_table.values())
            await trio.lowlevel.checkpoint()
        store = self._tables.store
        try:
            await store.queues.flush(marks=True)
        except OSError as error:
            if error.errno in NO_SPACE:
                raise
            raise store.log.fail(error) from error
        return expired.knows_all_ends

    async def _call(self, source: FollowedMaster, code: int, ext: dict[str, str]) -> Command:
        address = neighbour(source.address, -HA_OFFSET)
        with trio.fail_after(CALL_S):
            response = await self._client.call(address, Command(code, ext=dict(ext)))
        if source is not self._slave.source:
            raise RemoteProtocolError(f"{address} is no longer followed")
        return response
