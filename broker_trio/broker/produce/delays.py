"""Keeps messages of the delay levels in SCHEDULE_TOPIC_XXXX and delivers them when they are due.

    send with DELAY=n ─▶ to_schedule ─▶ SCHEDULE_TOPIC_XXXX, queue n-1, with REAL_TOPIC, REAL_QID
                                              │ unit.tags_code = store time + delay: when it is due
    real topic ◀─ append ◀─ rebuild ◀─────────┘ one position per level, in store order

The store knows the delay of each level (`store/queues/delay_levels.py`). A queue above the highest
level is served too, so that no message is left behind when the setting gets shorter.

All messages of a level wait equally long, so its queue is sorted by due time. One task serves all
levels: it delivers the due messages and sleeps until the next is due or a new one arrives. While
messages wait it wakes every second, because the wall clock may jump. A jump forward makes messages
early by as much. A jump back makes them late by as much, but at most by a 64th of their delay
(`waiting_since.py`) or, after a restart, by the time that they had already waited.

Each message is delivered at least once:

* A level's offset advances only after the message was appended. If the append is refused (disk
  full, busy), the level tries again a moment later.
* An offset is saved in delayOffset.json only once the delivered message is on disk. A power loss
  may repeat the messages delivered since the last save, and cannot lose one. A clean stop repeats
  none.
* Before a slave's log is cut, the offsets go back over the deliveries in its tail. The master sends
  its own offsets afterwards, but the slave may be promoted before they apply.
* A level waits for a record that is not visible yet: a new master shows the records of earlier
  epochs only when its slave has confirmed them.
* A record that is unreadable or names no real topic is counted and skipped, so it blocks no level.
* A message for a topic that was deleted after it is skipped, without waiting for its time.
* An offset outside its queue is clamped whenever it is used. A truncation can leave it above the
  end, where the level would wait for ever. A saved one can be below the beginning.
"""

from collections import Counter, deque
from collections.abc import Sequence
from operator import itemgetter
from typing import Final, NamedTuple, final

import msgspec
import structlog
import trio

from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.produce.properties import checked
from broker_trio.broker.produce.waiting_since import WaitingSince
from broker_trio.broker.tables import catalogue
from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model import names
from broker_trio.model.errors import LocalProtocolError, Refused, RemoteProtocolError
from broker_trio.model.hashes import tags_code
from broker_trio.model.hosts import encode_host
from broker_trio.model.lite import without_lite_position
from broker_trio.model.message import (
    DELAY_LEVEL_S_MAX,
    DELAY_LEVELS_MAX,
    PROPERTY_DELAY,
    PROPERTY_REAL_QID,
    PROPERTY_REAL_TOPIC,
    PROPERTY_TAGS,
    PROPERTY_TIMER_DELAY_MS,
    PROPERTY_TIMER_DELAY_SEC,
    PROPERTY_TIMER_DELIVER_MS,
    MessageExt,
)
from broker_trio.model.topic import DataVersion
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store.entry import Entry
from broker_trio.store.queues.units import Unit, decode_unit
from broker_trio.store.replica import ReplicaLog
from broker_trio.store.store import Draft, Store
from broker_trio.wire.records.properties import format_properties, parse_properties
from broker_trio.wire.records.record import RECORD_SIZE_MIN, decode_record, queue_offset_of
from broker_trio.wire.tables import (
    decode_delay_offsets_file,
    encode_delay_offsets_file,
)

log = structlog.get_logger()

PATH: Final = catalogue.DELAY_OFFSETS.path
PERSIST_INTERVAL_S: Final = 2.0
POSSIBLE_LEVELS: Final = range(1, DELAY_LEVELS_MAX + 1)
BATCH_MAX: Final = 256  # messages of one level that are delivered before other tasks run
RETRY_S: Final = 0.1  # A refused append is repeated after this time.
_TOPIC_OF: Final = itemgetter(Entry._fields.index("topic"))
_DELAY_NAME: Final = PROPERTY_DELAY.encode()
_LEVEL_BY_TEXT: Final = {str(level): level for level in POSSIBLE_LEVELS}
IDLE_S: Final = 3600.0  # the sleep while no message waits; an arrival ends it
POLL_S: Final = 1.0  # the longest sleep while messages wait, because the wall clock may jump
HALF_TOPICS: Final = frozenset({names.TRANS_HALF_TOPIC, names.TRANS_OP_HALF_TOPIC})
TIMER_PROPERTIES: Final = (
    PROPERTY_TIMER_DELAY_SEC, PROPERTY_TIMER_DELAY_MS, PROPERTY_TIMER_DELIVER_MS,
)  # fmt: skip


class LevelProgress(NamedTuple):
    """A level's next offset to deliver, and the end of its queue."""

    level: int
    offset: int
    max_offset: int


class _UnsavedOffset(NamedTuple):
    """A level's offset, and how far the commit log must be flushed before it may be saved."""

    physical_end: int
    level: int
    offset: int


def to_schedule(
    draft: Draft, level: int, levels_s: Sequence[int], parsed: dict[str, str] | None = None
) -> Draft:
    """Return a copy of a message that waits in a delay level, or in the highest that exists.

    The copy has no timer properties. A caller that has parsed the draft's properties passes them.
    Raises `Refused` with MESSAGE_ILLEGAL (13) if they become too long.
    """
    level = min(level, len(levels_s))
    properties = parse_properties(draft.properties) if parsed is None else dict(parsed)
    for name in TIMER_PROPERTIES:
        properties.pop(name, None)
    properties[PROPERTY_DELAY] = str(level)
    properties[PROPERTY_REAL_TOPIC] = draft.topic
    properties[PROPERTY_REAL_QID] = str(draft.queue_id)
    return msgspec.structs.replace(
        draft,
        topic=names.SCHEDULE_TOPIC,
        queue_id=level - 1,
        properties=checked(format_properties(properties)),
        tags_code=0,  # The store puts the due time there, because it knows the store time.
    )


def from_schedule(data: bytes) -> Draft:
    """Rebuild the message to deliver from its record in the schedule topic.

    DELAY, REAL_TOPIC and REAL_QID stay among its properties, as in RocketMQ. Raises
    `RemoteProtocolError` if the record names no valid topic and queue.
    """
    message = decode_record(data)
    properties = dict(message.properties)
    for name in TIMER_PROPERTIES:
        properties.pop(name, None)
    topic, queue_id = real_queue(properties)
    return copy_of(message, topic, queue_id, properties)


def real_queue(properties: dict[str, str]) -> tuple[str, int]:
    """Return the topic and queue for which a message waits. Raises `RemoteProtocolError`."""
    topic = properties.get(PROPERTY_REAL_TOPIC)
    queue_id = properties.get(PROPERTY_REAL_QID)
    if topic is None or queue_id is None or not queue_id.isdecimal() or len(queue_id) > 9:
        raise RemoteProtocolError("a delayed message without REAL_TOPIC and REAL_QID")
    if topic in HALF_TOPICS or topic in {names.SCHEDULE_TOPIC, names.TIMER_TOPIC}:
        raise RemoteProtocolError(f"a delayed message for {topic}")
    try:
        names.check_topic(topic)
    except ValueError as error:
        raise RemoteProtocolError(str(error)) from error
    return topic, int(queue_id)


def _find_delivering_level(entry: Entry) -> int:
    """The delay level from which this record was delivered, or 0."""
    if _DELAY_NAME not in entry.properties:
        return 0
    properties = parse_properties(entry.properties)
    if properties.get(PROPERTY_REAL_TOPIC) != entry.topic:
        return 0
    return _LEVEL_BY_TEXT.get(properties.get(PROPERTY_DELAY, ""), 0)


def copy_of(message: MessageExt, topic: str, queue_id: int, properties: dict[str, str]) -> Draft:
    """A stored message as a draft for another queue, with new properties."""
    tags = properties.get(PROPERTY_TAGS)
    return Draft(
        topic=topic,
        queue_id=queue_id,
        body=message.stored_body,
        properties=format_properties(without_lite_position(properties)),
        flag=message.flag,
        sys_flag=message.sys_flag,
        born_timestamp_ms=message.born_timestamp_ms,
        born_host=encode_host(message.born_host),
        tags_code=tags_code(tags) if tags else 0,
        reconsume_times=message.reconsume_times,
    )


@final
class DelayedDelivery:
    """The offsets of all delay levels, and the task that delivers due messages."""

    def __init__(
        self, disk: Disk, store: Store, admission: Admission, clock: Clock, topics: BrokerTopics
    ) -> None:
        self.file = MetadataFile(disk, PATH, interval_s=PERSIST_INTERVAL_S, clock=clock)
        self.data_version = DataVersion()
        self.delivered = 0
        self.passed = 0  # records skipped as undeliverable
        self.refused = 0
        self._stalled_levels: set[int] = set()  # levels whose refused delivery has been logged
        self._store = store
        self._admission = admission
        self._clock = clock
        self._topics = topics
        self._positions: dict[int, int] = {}  # Each level delivers this offset next.
        self._durable: dict[int, int] = {}  # The deliveries before these offsets are on disk.
        self._unsaved: deque[_UnsavedOffset] = deque()
        self._rewound: range | None = None  # The deliveries in this tail of the log were undone.
        self._since: dict[int, WaitingSince] = {}
        for level in self.levels:
            self._waiting_since(level)
        self._wake = trio.Event()
        self._active = True
        self._is_stopped = False
        self._round_ended = trio.Event()
        self._round_ended.set()
        store.arrivals.append(self._note_arrivals)

    @property
    def levels(self) -> range:
        """The levels of the setting, and any higher ones that have a queue."""
        queues = self._store.queues
        stored = (queue.queue_id + 1 for queue in queues.queues_of(names.SCHEDULE_TOPIC))
        return POSSIBLE_LEVELS[: max(len(queues.delay_levels.seconds), max(stored, default=0))]

    def _waiting_since(self, level: int) -> WaitingSince:
        """Return a level's arrival times, which restart if its delay changes.

        That happens when a slave adopts the delay levels of an Apache master.
        """
        levels_s = self._store.queues.delay_levels.seconds
        delay_s = levels_s[level - 1] if level <= len(levels_s) else DELAY_LEVEL_S_MAX
        since = self._since.get(level)
        if since is None or since.delay_s != delay_s:
            since = WaitingSince(delay_s, self._clock.monotonic())
            self._since[level] = since
        return since

    def load(self, *, log_is_empty: bool) -> None:
        """Read the file. Raises `StoreCorrupt` (see table_file.py)."""
        loaded = self.file.load(
            decode_delay_offsets_file, self._encode_file, log_is_empty=log_is_empty
        )
        if loaded is not None:
            self.data_version = loaded.data_version
            self._durable = {**dict.fromkeys(self.levels, 0), **loaded.offset_table}
            self._positions = dict(self._durable)

    # -- saving --------------------------------------------------------------------------------

    def _encode_file(self) -> bytes:
        self._mark_durable()
        self.data_version = self.data_version.next(self._clock.wall_ms())
        return encode_delay_offsets_file(self.data_version, self._durable)

    def _mark_durable(self) -> None:
        """Mark as durable the offsets whose delivered messages are on disk by now."""
        flushed = self._store.log.flushed_offset
        while self._unsaved and self._unsaved[0].physical_end <= flushed:
            step = self._unsaved.popleft()
            self._durable[step.level] = step.offset

    def offsets(self) -> dict[int, int]:
        """Each level's next offset to deliver, for GET_ALL_DELAY_OFFSET (45) and for slaves."""
        return {level: self._positions.get(level, 0) for level in self.levels}

    def undelivered_from(self, *, durable: bool) -> dict[int, int]:
        """Return `offsets`, on a slave too. With `durable`, only deliveries on disk count."""
        self._mark_durable()
        known = self._positions if self._active and not durable else self._durable
        return {level: known.get(level, 0) for level in self.levels}

    def warn_of_foreign_levels(self) -> None:
        """Log the number of messages that wait in levels above the highest of the setting."""
        highest = len(self._store.queues.delay_levels.seconds)
        count = sum(
            queue.max_offset - max(queue.min_offset, self._durable.get(queue.queue_id + 1, 0))
            for queue in self._store.queues.queues_of(names.SCHEDULE_TOPIC)
            if queue.queue_id >= highest
        )
        if count:
            hint = f"store.delay_levels_s has {highest} levels, so they may come early: add theirs"
            log.warning("broker.undelivered", messages_of_other_delay_levels=count, hint=hint)

    def progress(self) -> list[LevelProgress]:
        """All levels, for runtime information and metrics."""
        queues = self._store.queues
        return [
            LevelProgress(level, offset, queues.max_offset(names.SCHEDULE_TOPIC, level - 1))
            for level, offset in self.offsets().items()
        ]

    # -- pairs ---------------------------------------------------------------------------------

    def set_active(self, *, active: bool) -> None:
        """Switch delivery on for a master, or off for a slave.

        It resumes at the durable offsets, so a failover may repeat a message, but skips none.
        """
        if active and not self._active:
            self._mark_durable()
            self._unsaved.clear()
            self._rewound = None
            self._positions = dict(self._durable)
            self._wake.set()
        self._active = active

    def adopt(self, positions: dict[int, int], physical_end: int) -> None:
        """On a slave, take the offsets that the master had when its log ended at `physical_end`."""
        self._mark_durable()
        self._rewound = None
        self._unsaved = deque(step for step in self._unsaved if step.physical_end < physical_end)
        self._unsaved.extend(
            _UnsavedOffset(physical_end, level, offset)
            for level, offset in sorted(positions.items())
            if level in POSSIBLE_LEVELS
        )
        self._mark_durable()
        self.file.touch()

    async def rewind(self, replica_log: ReplicaLog, physical_end: int) -> None:
        """On a slave, move the offsets back over the deliveries after `physical_end`.

        Call this before the log is cut there. Raises `OSError` for a full disk, and `StoreFailed`.
        """
        self._unsaved = deque(step for step in self._unsaved if step.physical_end <= physical_end)
        tail = range(physical_end, self._store.log.max_offset)
        # A cut that fails is tried again, and its tail must not be counted twice.
        if tail and tail != self._rewound and any(self._durable.values()):
            await self._rewind_over(replica_log, tail.start, tail.stop)
            self._rewound = tail
        self._positions = dict(self._durable)
        if tail == self._rewound:
            await self.file.persist_if_dirty()

    async def _rewind_over(self, replica_log: ReplicaLog, begin: int, end: int) -> None:
        lost = Counter[int]()
        scan = await replica_log.scan_from(
            begin, lambda entries: lost.update(map(_find_delivering_level, entries))
        )
        unreadable = max(0, end - scan.end) // RECORD_SIZE_MIN  # Each could be a delivery.
        end_of = replica_log.ends_before(begin)
        for level in self.levels:
            before = self._durable.get(level, 0)
            after = await self._step_back(level, before, lost[level] + unreadable)
            after = min(after, end_of(names.SCHEDULE_TOPIC, level - 1))
            if after < before:
                log.warning("schedule.rewound", delay_level=level, before=before, after=after)
                self._durable[level] = after
                self.file.touch()

    async def _step_back(self, level: int, offset: int, deliveries: int) -> int:
        """Move `offset` back by `deliveries` messages, not counting undeliverable records."""
        if not deliveries:
            return offset
        queues = self._store.queues
        low = queues.min_offset(names.SCHEDULE_TOPIC, level - 1)
        offset = min(offset, queues.max_offset(names.SCHEDULE_TOPIC, level - 1))
        while deliveries and offset > low:
            offset -= 1
            if await self._is_deliverable(level, offset):
                deliveries -= 1
        return offset

    async def _is_deliverable(self, level: int, offset: int) -> bool:
        unit = await self._read_unit(level, offset)
        data = None if unit is None else await self._store.reader.record_at(unit.physical_offset)
        if unit is None or data is None:
            return False
        try:
            topic = from_schedule(data).topic
        except RemoteProtocolError:
            return False
        await self._store.cancellations.catch_up()
        return not self._store.cancellations.covers(topic, unit.physical_offset)

    # -- delivery ------------------------------------------------------------------------------

    def wake(self) -> None:
        """Look for due messages now, because the wall clock was set."""
        self._wake.set()

    def _note_arrivals(self, entries: list[Entry]) -> None:
        if names.SCHEDULE_TOPIC in map(_TOPIC_OF, entries):
            now = self._clock.monotonic()
            for entry in entries:
                if entry.topic == names.SCHEDULE_TOPIC and 0 <= entry.queue_id < DELAY_LEVELS_MAX:
                    self._waiting_since(entry.queue_id + 1).came(entry.queue_offset, now)
            self._wake.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Deliver until cancelled. A cancellation never leaves a message half delivered."""
        task_status.started()
        while True:
            self._wake = trio.Event()
            pause = IDLE_S
            if self._active and not self._is_stopped:
                self._round_ended = trio.Event()
                for level in self.levels:
                    pause = min(pause, await self._deliver_level(level))
                self._round_ended.set()
            if self._unsaved:
                pause = min(pause, POLL_S)
                if self._unsaved[0].physical_end <= self._store.log.flushed_offset:
                    self.file.touch()
                    self._mark_durable()
            with trio.move_on_after(pause):
                await self._wake.wait()

    async def stop(self) -> None:
        """End all delivery, so that the offsets that are saved next count every message."""
        self._is_stopped = True
        await self._round_ended.wait()
        if self.delivered:
            await self._store.wait_flushed(self._store.log.written_offset)
            self.file.touch()

    async def _deliver_level(self, level: int) -> float:
        """Deliver up to `BATCH_MAX` due messages; return the seconds until the next check."""
        begin = self._clamp_offset(level)
        offset = begin
        end = self._store.queues.max_offset(names.SCHEDULE_TOPIC, level - 1)
        if begin == end:
            return IDLE_S
        pause = 0.0
        await self._store.cancellations.catch_up()
        while offset < min(end, begin + BATCH_MAX):
            unit = await self._read_unit(level, offset)
            pause = await self._deliver_one(level, offset, unit)
            if pause > 0:
                break
            offset += 1
        if offset > begin and self._active:  # A former master's log may have been cut meanwhile.
            self._store.write_out()
            self._positions[level] = offset
            self._unsaved.append(_UnsavedOffset(self._store.log.max_offset, level, offset))
            self.file.touch()
            await trio.lowlevel.checkpoint()
        return min(pause, POLL_S)

    async def _read_unit(self, level: int, offset: int) -> Unit | None:
        """Read one unit, whose position and due time are checked against its record."""
        queue = self._store.queues.get(names.SCHEDULE_TOPIC, level - 1)
        if queue is None:
            return None
        return queue.unit_at(offset) or decode_unit(await queue.units(offset, 1))

    async def _deliver_one(self, level: int, offset: int, unit: Unit | None) -> float:
        """Return 0 once the message is delivered or skipped, else seconds until the next try."""
        if unit is None:
            return self._skip_record(level, offset, "no unit in the queue")
        # `tags_code` is the due time by the wall clock. `latest_s` caps the wait by the monotonic
        # clock, in case the wall clock was set back.
        latest_s = self._waiting_since(level).due_by(offset) - self._clock.monotonic()
        wait_s = min((unit.tags_code - self._clock.wall_ms()) / 1000, latest_s)
        cancellations = self._store.cancellations
        # Deleting a topic appends a cancellation of its waiting messages. If none follows this
        # message, it is read only when it is due. Otherwise it is read now, to learn its topic.
        if wait_s > 0 and unit.physical_offset >= cancellations.newest:
            return wait_s
        if self._store.bound <= unit.physical_offset < self._store.log.max_offset:
            return RETRY_S  # A previous master confirmed it, and it is not visible here yet.
        data = await self._store.reader.record_at(unit.physical_offset)
        if data is None or queue_offset_of(data) != offset:
            return self._skip_record(level, offset, "no readable record")
        try:
            draft = from_schedule(data)
            if cancellations.covers(draft.topic, unit.physical_offset):
                return 0.0  # Its topic was deleted.
            # It is not due, or the log has an unread cancellation that may concern it.
            if wait_s > 0 or not cancellations.is_current:
                return wait_s if wait_s > 0 else RETRY_S
            self._make_readable(draft)
            with self._store.retention.reserve(unit.physical_offset):
                self._admission.admit(None, count=1, size=len(draft.body)).append(draft)
        except (RemoteProtocolError, LocalProtocolError) as error:
            return self._skip_record(level, offset, str(error))
        except Refused as refusal:
            return self._report_stall(level, offset, refusal)
        self.delivered += 1
        if level in self._stalled_levels:
            self._stalled_levels.remove(level)
            log.info("schedule.goes_on", delay_level=level, offset=offset)
        return 0.0

    def _report_stall(self, level: int, offset: int, refusal: Refused) -> float:
        self.refused += 1
        if level not in self._stalled_levels:
            self._stalled_levels.add(level)
            log.warning("schedule.stands", delay_level=level, offset=offset, reason=refusal.remark)
        return RETRY_S

    def _make_readable(self, draft: Draft) -> None:
        """Make the target queue readable. A failure is only logged, so that it blocks no level."""
        try:
            self._topics.make_readable(draft.topic, draft.queue_id)
        except Refused as refusal:
            log.warning("schedule.unreadable", topic=draft.topic, reason=refusal.remark)

    def _skip_record(self, level: int, offset: int, problem: str) -> float:
        self.passed += 1
        log.warning("schedule.passed", delay_level=level, offset=offset, problem=problem)
        return 0.0

    def _clamp_offset(self, level: int) -> int:
        offset = self._positions.get(level, 0)
        queues = self._store.queues
        low = queues.min_offset(names.SCHEDULE_TOPIC, level - 1)
        high = queues.max_offset(names.SCHEDULE_TOPIC, level - 1)
        clamped = min(max(offset, low), high)
        if clamped != offset:
            log.warning(
                "schedule.clamped",
                delay_level=level,
                before=offset,
                after=clamped,
                min=low,
                max=high,
            )
            self._positions[level] = clamped
            self._unsaved = deque(one for one in self._unsaved if one.level != level)
            self._durable[level] = min(self._durable.get(level, 0), clamped)
            self.file.touch()
        return clamped
