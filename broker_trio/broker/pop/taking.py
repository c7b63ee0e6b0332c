"""Chooses and leases the messages of one pop, in one atomic step.

    1  the messages of an earlier pop with the same attempt id, if they are still leased
    2  ready leases, in all queues; one that has had its attempts becomes a dead letter
    3  messages from each cursor on; those that the filter rejects only move it

An ordered queue gives nothing while one of its leases is not ready. If messages are not in memory,
the pop returns what it has. If it has none, it reads them off the event loop and begins again with
that result at hand, so no decision rests on a state from before a wait.
"""

from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple, final

import msgspec
import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.consume.peer_starts import PeerStarts
from broker_trio.broker.consume.reading import ConsumerReader, Wanted, note_undelivered
from broker_trio.broker.consume.topic_starts import TopicStarts
from broker_trio.broker.pop.dead_letters import PopDeadLetters
from broker_trio.broker.pop.journal import LeaseJournal
from broker_trio.broker.pop.leases import ATTEMPT, WAITING, PopLease, QueueLeases
from broker_trio.broker.pop.table import LeaseTable, leases_of
from broker_trio.broker.pop.waiting import Unfinished
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.broker.tables.offsets import ConsumerOffsets
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.names import RETRY_PREFIX, pop_retry_topic_v1, pop_retry_topic_v2
from broker_trio.store.log.reader import GetResult
from broker_trio.store.store import Store
from broker_trio.wire.balance import SkipCause
from broker_trio.wire.pop.headers import ANY_QUEUE, FROM_FIRST
from broker_trio.wire.records.properties import find_property
from broker_trio.wire.records.record import queue_offset_of, reconsume_times_of, stored_properties

BYTES_MAX: Final = 256 << 10  # of an answer; its last message may exceed it
FRUITLESS_READS_MAX: Final = 4  # in one step
UNCONFIRMED_MS: Final = 60_000  # a holder's lease, until its proxy is known to have the answer
DEAD_LETTER_AGAIN_MS: Final = 5_000
CRASH_ATTEMPTS: Final = 40  # beyond the limit, for a client to find which message kills it


@dataclass(slots=True)
class PopWish:
    """What a pop or a notification asks for."""

    group: str
    topic: str
    queue_id: int
    is_ordered: bool
    init_mode: int
    count: int = 0
    invisible_ms: int = 0
    wanted: Wanted = None
    tags: frozenset[bytes] | None = None  # two tags may have the same code
    holder: str = ""
    attempt_id: str = ""
    attempts_max: int | None = None
    finds_crashes: bool = False
    session: int = 0
    turn: int | None = None  # chooses the first queue
    cold: dict[tuple[object, ...], GetResult] = field(default_factory=dict)


class PopDelivery(NamedTuple):
    """A message that a pop has leased, with its record as stored."""

    queue: QueueLeases
    offset: int
    attempt: int
    record: bytes


@dataclass(slots=True)
class PopBatch:
    """The deliveries of one pop so far."""

    wish: PopWish
    queues: list[QueueLeases]
    due_ms: int
    deliveries: list[PopDelivery] = field(default_factory=list)
    size: int = 0
    grant: int | None = None
    fruitless: int = 0

    @property
    def room(self) -> int:
        return self.wish.count - len(self.deliveries) if self.size < BYTES_MAX else 0


@final
class PopTaker:
    """Leases messages on the master."""

    def __init__(
        self,
        store: Store,
        reader: ConsumerReader,
        table: LeaseTable,
        journal: LeaseJournal,
        dead: PopDeadLetters,
        tables: tuple[BrokerTopics, BrokerGroups, ConsumerOffsets],
        config: BrokerConfig,
        *,
        starts: TopicStarts,
        peers: PeerStarts,
    ) -> None:
        self._starts = starts
        self._peers = peers
        self._store, self._reader, self._table = store, reader, table
        self._journal, self._dead = journal, dead
        self._topics, self._groups, self._offsets = tables
        self._limits, self._young_bytes = config.pop, config.pull.young_queue_bytes

    def take(self, wish: PopWish, group: SubscriptionGroupConfig) -> PopBatch:
        """Lease what there is, which may be nothing. Raises `Refused` and `Unfinished`."""
        lasts_ms = UNCONFIRMED_MS if wish.holder else wish.invisible_ms
        batch = PopBatch(wish, self.queues_of(wish, group), self._table.now_ms() + lasts_ms)
        if wish.attempt_id and self._take_again(batch):
            return batch
        attempts_max = wish.attempts_max or max(group.retry_max_times, 0) + 1
        try:
            for queue in batch.queues:
                if queue.ready and not (wish.is_ordered and queue.count > queue.ready):
                    self._take_ready(batch, queue, attempts_max)
            for queue in batch.queues:
                if batch.room and not (wish.is_ordered and queue.count):
                    self._take_new(batch, queue)
        except (Unfinished, Refused):
            if not batch.deliveries:
                raise
        finally:
            wish.cold.clear()
        return batch

    def available(self, queues: list[QueueLeases], *, is_ordered: bool) -> int:
        """Count the messages that a pop without a filter could take from these queues."""
        end = self._store.queues.max_offset
        return sum(
            queue.ready
            + min(max(end(queue.topic, queue.queue_id) - queue.cursor, 0), self._room(queue))
            for queue in queues
            if not (is_ordered and queue.count > queue.ready)
        )

    def _room(self, queue: QueueLeases) -> int:
        """How many more leases the limits allow."""
        own = self._limits.group_leases_max - self._table.groups[queue.key].count
        return max(min(own, self._limits.leases_max - self._table.count), 0)

    # -- queues -----------------------------------------------------------------------------------

    def queues_of(self, wish: PopWish, group: SubscriptionGroupConfig) -> list[QueueLeases]:
        """The queues to look at, in order. Raises `Refused` and `Unfinished`."""
        config = self._topics.require(wish.topic)
        ids = range(config.read_queue_nums) if wish.queue_id == ANY_QUEUE else (wish.queue_id,)
        queues = self._opened(wish, wish.topic, ids)
        if len(queues) > 1:
            leases = self._table.groups[queues[0].key]
            if wish.turn is None:
                wish.turn = leases.pops = leases.pops + bool(wish.count)
            is_priority = config.attributes.get("message.type") == "PRIORITY"
            if is_priority and wish.turn * 37 % 100 < _priority_factor(group):
                queues.reverse()
            else:
                first = wish.turn % len(queues)
                queues = queues[first:] + queues[:first]
        return self._retry_queues(wish) + queues

    def _retry_queues(self, wish: PopWish) -> list[QueueLeases]:
        """The queues of the pop retry topics, which Apache's broker and `RetryMover` fill."""
        found = []
        for name_of in (pop_retry_topic_v1, pop_retry_topic_v2):
            topic = name_of(wish.group, wish.topic)
            if self._topics.get(topic) and not self._groups.get(topic.removeprefix(RETRY_PREFIX)):
                found += self._opened(wish, topic, sorted(self._offsets.queues(wish.group, topic)))
        return found

    def _opened(
        self, wish: PopWish, topic: str, ids: range | list[int] | tuple[int]
    ) -> list[QueueLeases]:
        key, table = f"{topic}@{wish.group}", self._table
        known = table.groups[key].queues if key in table.groups else {}
        try:
            return [known[queue_id] for queue_id in ids]
        except KeyError:
            pass
        if self._peers.must_ask(wish.group, topic):
            raise Unfinished(partial(self._peers.ask, wish.group, topic))
        try:
            return [table.find(key, at) or self._open(wish, topic, at) for at in ids]
        finally:
            self._journal.write_if_possible()  # after a crash the group must not begin later

    def _open(self, wish: PopWish, topic: str, queue_id: int) -> QueueLeases:
        key, offsets = f"{topic}@{wish.group}", self._offsets
        cursor = offsets.query(wish.group, topic, queue_id)
        if cursor < 0:
            cursor = self._start(wish, topic, queue_id)
            offsets.expect_start(wish.group, topic, queue_id)
        cursor = min(cursor, self._store.queues.next_offset(topic, queue_id))
        offsets.follow_pop(key, queue_id, cursor)
        return self._table.open(key, queue_id, cursor)

    def _start(self, wish: PopWish, topic: str, queue_id: int) -> int:
        """Where a group without an offset begins. Like a pull, it gets all of a young queue."""
        queues, log = self._store.queues, self._store.log
        first = queues.min_offset(topic, queue_id)
        end = self._starts.start_in_queue(wish.group, topic, queue_id)
        if end is None:
            end = queues.max_offset(topic, queue_id)
        if wish.init_mode == FROM_FIRST or first == end:
            return first
        if first > 0 and topic not in queues.deletions.topics:
            return end
        position = log.min_offset
        if log.max_offset - position > self._young_bytes:
            position = self._read(wish, (topic, queue_id, first), 1, None).last_physical_offset
            wish.cold.clear()
        return first if log.max_offset - position <= self._young_bytes else end

    # -- reading ----------------------------------------------------------------------------------

    def _read(
        self, wish: PopWish, place: tuple[str, int, int], count: int, wanted: Wanted
    ) -> GetResult:
        if wish.cold and (got := wish.cold.get(self._cold_key(place, count, wanted))):
            return got
        try:
            return self._reader.get_nowait(wanted, place, count, BYTES_MAX, joined=False)
        except trio.WouldBlock:
            raise Unfinished(partial(self._read_cold, wish, place, count, wanted)) from None

    def _cold_key(
        self, place: tuple[str, int, int], count: int, wanted: Wanted
    ) -> tuple[object, ...]:
        return place, count, wanted is None, self._store.log.openings

    async def _read_cold(
        self, wish: PopWish, place: tuple[str, int, int], count: int, wanted: Wanted
    ) -> None:
        key = self._cold_key(place, count, wanted)
        wish.cold[key] = await self._reader.get(wanted, place, count, BYTES_MAX)

    @staticmethod
    def _count_fruitless(batch: PopBatch) -> None:
        batch.fruitless += 1
        if batch.fruitless >= FRUITLESS_READS_MAX:
            raise Unfinished(trio.lowlevel.checkpoint)

    # -- leasing ----------------------------------------------------------------------------------

    def _grant(self, batch: PopBatch) -> int:
        if batch.grant is None:
            wish = batch.wish
            batch.grant = self._table.new_grant(
                wish.group, wish.holder, wish.attempt_id, wish.session
            )
        return batch.grant

    def _deliver(self, batch: PopBatch, delivery: PopDelivery) -> None:
        lease = PopLease(
            delivery.offset, batch.due_ms, delivery.attempt * ATTEMPT, self._grant(batch)
        )
        self._table.put(delivery.queue, lease)
        batch.deliveries.append(delivery)
        batch.size += len(delivery.record)

    def _take_again(self, batch: PopBatch) -> bool:
        """Repeat the answer that a client has lost, without counting the attempt."""
        wish = batch.wish
        grant = self._table.attempts.get((wish.group, wish.holder, wish.attempt_id))
        found = [
            PopDelivery(queue, lease.offset, lease.attempt, record)
            for queue, lease in (leases_of(grant) if grant else ())
            if queue in batch.queues
            for record in self._read(
                wish, (queue.topic, queue.queue_id, lease.offset), 1, None
            ).records
            if queue_offset_of(record) == lease.offset
        ]
        for delivery in found:
            self._deliver(batch, delivery)
        return bool(found)

    def _take_ready(self, batch: PopBatch, queue: QueueLeases, attempts_max: int) -> None:
        self._journal.forget_deleted(queue)
        while queue.ready and batch.room:
            run, before = queue.ready_run(batch.room), len(batch.deliveries)
            place = queue.topic, queue.queue_id, run[0].offset
            got = self._read(batch.wish, place, len(run), None)
            records = {queue_offset_of(record): record for record in got.records}
            for lease in run[: max(got.next_begin_offset - run[0].offset, 1)]:
                if (record := records.get(lease.offset)) is None:
                    self._table.remove(queue, lease.offset)
                    self._journal.count_deleted(queue, 1)
                    lost = [(lease.offset, lease.offset + 1)]
                    cause: SkipCause = "damaged" if got.damaged else "retention"
                    self._offsets.tallies.skip(queue.key, queue.queue_id, lost, cause)
                elif _counted_attempt(batch.wish, queue, lease, record) <= attempts_max:
                    self._deliver(
                        batch, PopDelivery(queue, lease.offset, lease.next_attempt, record)
                    )
                    self._table.events["redelivered"] += 1
                elif not self._bury(queue, lease, record) and batch.wish.is_ordered:
                    return
            if len(batch.deliveries) == before and queue.ready:
                self._count_fruitless(batch)

    def _bury(self, queue: QueueLeases, lease: PopLease, record: bytes) -> bool:
        """Make a dead letter. If the log takes none now, other messages must not wait for it."""
        try:
            self._dead.bury(queue, lease, record, f"not acknowledged in {lease.attempt} attempts")
        except Refused:
            due_ms = self._table.now_ms() + DEAD_LETTER_AGAIN_MS
            self._table.put(queue, PopLease(lease.offset, due_ms, lease.state | WAITING))
            return False
        return True

    def _take_new(self, batch: PopBatch, queue: QueueLeases) -> None:
        wish, table = batch.wish, self._table
        end = self._store.queues.max_offset(queue.topic, queue.queue_id)
        if queue.cursor < end:
            self._journal.forget_deleted(queue)
        is_retry = queue.topic != wish.topic  # the filter has accepted such a message before
        wanted = None if is_retry else wish.wanted
        while queue.cursor < end and (room := min(batch.room, self._room(queue))):
            got = self._read(wish, (queue.topic, queue.queue_id, queue.cursor), room, wanted)
            records = got.records
            if wish.tags is not None and not is_retry:
                records = [one for one in records if _tag_of(one) in wish.tags]
            offsets = list(map(queue_offset_of, records))
            if offsets:
                table.lend(queue, offsets, batch.due_ms, self._grant(batch))
                batch.deliveries += [
                    PopDelivery(queue, offset, 1, record)
                    for offset, record in zip(offsets, records, strict=True)
                ]
                batch.size += sum(map(len, records))
            read = range(queue.cursor, min(max(got.next_begin_offset, queue.cursor + 1), end))
            self._note_read(wish, queue, read, got, records)
            table.move(queue, read.stop)
            if not offsets and queue.cursor < end:
                self._count_fruitless(batch)

    def _note_read(
        self, wish: PopWish, queue: QueueLeases, read: range, got: GetResult, leased: list[bytes]
    ) -> None:
        """Tell the tallies of a read at the cursor, which passes filtered messages at once."""
        tallies = self._offsets.tallies
        note = tallies.note_delivery if leased else tallies.note_read
        note(queue.key, queue.queue_id, read.start, read.stop).is_held = False
        if wish.wanted is not None or len(read) > len(leased):
            got = msgspec.structs.replace(got, records=leased, count=len(leased))
            note_undelivered(tallies, queue.key, queue.queue_id, read, got, wish.wanted)
            tallies.count_filtered(queue.key, queue.queue_id, read.stop)


def earlier_attempts(wish: PopWish, queue: QueueLeases, record: bytes) -> int:
    """The attempts that a message had before it was copied to a pop retry topic."""
    return 0 if queue.topic == wish.topic else max(reconsume_times_of(record), 0)


def _counted_attempt(wish: PopWish, queue: QueueLeases, lease: PopLease, record: bytes) -> int:
    """The number of the next attempt, as it counts against the limit."""
    attempt = lease.next_attempt + earlier_attempts(wish, queue, record)
    if wish.finds_crashes and lease.offset in queue.lapsed:
        return attempt - CRASH_ATTEMPTS
    return attempt


def _tag_of(record: bytes) -> bytes | None:
    return find_property(stored_properties(record), b"TAGS")


def _priority_factor(group: SubscriptionGroupConfig) -> int:
    """The percentage of a group's pops that take the highest queue first."""
    text = group.attributes.get("priority.factor", "")
    return int(text) if text.isdecimal() and len(text) <= 3 else 100
