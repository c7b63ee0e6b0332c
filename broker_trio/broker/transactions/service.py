"""Runs the transactions of a broker while it is the master, and keeps their records from retention.

    becomes the master ─▶ loads the table ─▶ decisions, checks, op records ─▶ a slave: forgets

The table has the undecided transactions. The commit log is its only source, so a restart and a
failover are the same case. New half messages are accepted during the load, and decisions wait for
its end. The slave of a pair loads all the time, and a master keeps its table while it changes its
own epoch record.

The *transaction progress* is the first half message and the first op record that still matter. It
is published as the offsets of group CID_RMQ_SYS_TRANS. Apache's broker goes on from them, and
retention stops at them, on a slave too.
"""

from collections.abc import Iterator
from typing import Final, final

import structlog
import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.broker.transactions.checks import TransactionChecks
from broker_trio.broker.transactions.history import TransactionHistory
from broker_trio.broker.transactions.listing import TransactionList
from broker_trio.broker.transactions.loader import TransactionLoader
from broker_trio.broker.transactions.records import GIVEN_UP, HALVES, OPS, OpenFrom
from broker_trio.broker.transactions.requests import TransactionRequests
from broker_trio.broker.transactions.table import OpenTransaction
from broker_trio.broker.transactions.writer import TransactionWriter
from broker_trio.metrics.collector import Sample
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.message import PROPERTY_REAL_QID, PendingCount
from broker_trio.model.topic import TopicConfig
from broker_trio.runtime.seams import Clock
from broker_trio.store.queues.units import decode_unit
from broker_trio.store.replica import NO_BOUND
from broker_trio.store.store import Store

CHECKS_GROUP: Final = "CID_RMQ_SYS_TRANS"
TICK_S: Final = 1.0

log = structlog.get_logger()


@final
class BrokerTransactions:
    """Connects the parts, and runs them while this broker is the master."""

    kind = "transaction"

    def __init__(
        self,
        *,
        store: Store,
        role: BrokerRole,
        admission: Admission,
        writer: TransactionWriter,
        topics: BrokerTopics,
        offsets: ConsumerOffsets,
        sessions: Sessions,
        clock: Clock,
        config: BrokerConfig,
        host: bytes,
    ) -> None:
        self._store = store
        self._topics = topics
        self._offsets = offsets
        self._clock = clock
        self.writer = writer
        self.requests = TransactionRequests(
            store, role, self.writer, clock, config.transactions.timeout_ms
        )
        self.listing = TransactionList(store, self.writer, clock, config.broker_name, host)
        self.checks = TransactionChecks(store, admission, self.writer, sessions, clock, config)
        self._role = role
        self._history = TransactionHistory(store)
        self._loader = TransactionLoader(store)
        self._term = trio.CancelScope()
        self._changed = trio.Event()
        self._held_from = 0
        self._problem = ""
        topics.on_change.append(self._forget_deleted)
        role.on_change.append(self._role_changed)

    def _role_changed(self) -> None:
        """Stop at once if this broker is no longer the master, or begin if it has become one."""
        if not self._role.is_master() and not self._role.leads:
            self._term.cancel()
            self.writer.forget()
        self._changed.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follow the role until cancelled. Raises `StoreFailed`."""
        task_status.started()
        while True:
            self._changed = trio.Event()
            if self._role.is_master():
                with trio.CancelScope() as self._term:
                    await self._lead()
            self.requests.turn_away()
            await self._stand_by()
            await self._move_hold()
            with trio.move_on_after(TICK_S):
                await self._changed.wait()

    async def _lead(self) -> None:
        while not self.writer.is_loaded:
            try:
                await self._load()
            except OSError as error:
                self._report(error)
                await self._move_hold()
                await trio.sleep(TICK_S)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.requests.run)
            nursery.start_soon(self.checks.run)
            nursery.start_soon(self._verify_all)
            while True:
                await trio.sleep(TICK_S)
                if self._store.queues.next_offset(HALVES, 0):
                    await self._publish()
                    await self._move_hold()

    async def _stand_by(self) -> None:
        """Read what has arrived from the master. On a full disk the queues may be incomplete."""
        end = self._store.queues.max_offset(HALVES, 0)
        may_take_over = self._role.acks is not None
        if may_take_over and end and self._store.log.refusal is None:
            try:
                await self._loader.read(end, self._read_published_offsets())
            except OSError as error:
                self._report(error)

    async def _load(self) -> None:
        """Give the writer its table. Raises `OSError`."""
        self.writer.forget()
        loader = self._loader
        end = self._store.queues.next_offset(HALVES, 0)
        if end:
            await self._history.visible()
            await loader.read(end, self._read_published_offsets())
            await trio.lowlevel.checkpoint_if_cancelled()
            undecided = len(loader.table.by_key)
            closed = len(loader.unreadable)
            log.info("transaction.loaded", undecided=undecided, closed=closed)
        else:
            loader.clear()  # the half messages that it has read were cut off
        self.writer.adopt(loader.table, loader.unreadable)
        loader.clear()

    async def _verify_all(self) -> None:
        """Verify the loaded transactions, newest first, because those may lack their op record."""
        loaded = list(self.writer.table.by_offset.values())
        while loaded:
            await trio.lowlevel.checkpoint()
            try:
                await self.writer.verify(loaded[-1])
                loaded.pop()
            except OSError as error:
                self._report(error)
                await trio.sleep(TICK_S)

    # -- progress ---------------------------------------------------------------------------------

    def mark(self) -> None:
        """Write the outstanding op records, or Apache's broker would check closed transactions."""
        if self.writer.is_loaded and self.writer.unmarked:
            try:
                with self._store.retention.reserve():
                    self.writer.mark()
            except Refused as refusal:
                self._report(refusal)
            self._store.write_out()

    async def _publish(self) -> None:
        """Publish the present progress once the records that justify it are safe."""
        await trio.lowlevel.checkpoint_if_cancelled()
        self.mark()
        progress = self.writer.open_from()
        end = self._store.log.max_offset
        if progress == self._read_published_offsets():
            return
        await self._history.visible(end)
        await self._store.wait_flushed(end)
        await trio.lowlevel.checkpoint_if_cancelled()
        try:
            for topic, offset in zip((HALVES, OPS), progress, strict=True):
                self._offsets.end_reset(CHECKS_GROUP, topic, 0)  # it would bar every commit
                self._offsets.commit(CHECKS_GROUP, topic, 0, offset)
                self._topics.make_readable(topic, 0)
        except Refused as refusal:
            self._report(refusal)

    def _read_published_offsets(self) -> OpenFrom:
        query = self._offsets.query
        return OpenFrom(query(CHECKS_GROUP, HALVES, 0), query(CHECKS_GROUP, OPS, 0))

    async def _move_hold(self) -> None:
        """Let retention delete up to the first half message that may be open."""
        store = self._store
        queue = self._store.queues.get(HALVES, 0)
        if queue is None:
            return
        first = max(self._read_published_offsets().halves, queue.min_offset)
        if first >= queue.max_offset:
            self._held_from = store.log.max_offset - store.undispatched_bytes
            return
        try:
            unit = queue.unit_at(first) or decode_unit(await queue.units(first, 1))
        except OSError as error:
            self._report(error)
            return
        if unit is not None:
            self._held_from = unit.physical_offset

    def _report(self, error: Refused | OSError) -> None:
        """Log why a step has to be tried again, unless that was the last reason too."""
        if str(error) != self._problem:
            self._problem = str(error)
            log.warning("transaction.postponed", problem=self._problem)

    # -- for the register of pending work ---------------------------------------------------------

    def counts(self) -> list[PendingCount]:
        """Count the open transactions, or give an upper bound while the table is not loaded."""
        queues = self._store.queues
        count = len(self.writer.table.by_key)
        if not self.writer.is_loaded:
            begin = max(self._read_published_offsets().halves, queues.min_offset(HALVES, 0))
            count = self._loader.count_max(begin, queues.next_offset(HALVES, 0))
        return [PendingCount(self.kind, count)]

    def _open_for(self, topic: str) -> list[OpenTransaction]:
        if not self.writer.is_loaded and self._store.queues.next_offset(HALVES, 0):
            text = "this broker is not the master, or is still reading its transactions: try again"
            raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, text)
        return [one for one in self.writer.table.by_key.values() if one.key.topic == topic]

    async def count_of(self, topic: str, queues: range | None) -> int:
        """Count a topic's undecided transactions, with the given-up ones: they may still commit."""
        found, given_up = self._open_for(topic), await self._history.given_up(topic)
        if queues is None:
            return len(found) + len(given_up)
        count = sum(queue_id in queues for queue_id in given_up)
        for one in found:
            half = await self._history.half_at(one.physical_offset)
            count += half is not None and int(half.properties[PROPERTY_REAL_QID]) in queues
        return count

    async def needed_from(self) -> int:
        return self._held_from if self._store.queues.next_offset(HALVES, 0) else NO_BOUND

    def cancel(self, topic: str) -> bool:
        """Roll back a topic's open transactions. Return whether given-up ones may remain."""
        if found := self._open_for(topic):
            self.writer.roll_back_all(found)
        queues = self._store.queues
        return queues.next_offset(GIVEN_UP, 0) > queues.min_offset(GIVEN_UP, 0)

    # -- metrics ----------------------------------------------------------------------------------

    def _forget_deleted(self, changed: list[TopicConfig]) -> None:
        for config in changed:
            if self._topics.get(config.topic_name) is None:
                self.writer.stats.topics.pop(config.topic_name, None)

    def samples(self) -> Iterator[Sample]:
        return self.writer.stats.samples(self.writer.table, self._clock.wall_ms())
