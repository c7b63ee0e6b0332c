"""Reads messages by queue offset, by commit-log offset, by store time and by key.

    get_nowait   reads from memory, on the loop; raises WouldBlock if the device has to be read
    get          returns the same, and waits for the device

Both return as many records as the client asks for, up to 32 records or 256 KiB, whether these are
in memory or not: programs that read a queue in steps of 32, as Apache's dashboard does, would
otherwise show some messages twice and others never. Apache's broker estimates from a record's age
whether it is in memory (40 % of the RAM); here the read itself finds out. `get` reads 8 records or
64 KiB at a time, so that other tasks run in between.

Records are returned as stored. Bytes that the device may have changed are first compared with the
units and with their checksum (`verify.py`): everything that `get` reads, and everything in memory
but the newest `TRUSTED_BYTES` that this process wrote. `record_at` checks every record. A record
that cannot be read or does not match its unit is skipped, counted and logged, so that it is never
delivered and does not stop the queue.

A binary search finds a store time: they ascend with the queue offset unless the clock went back. A
deleted record counts as earlier than any time.
"""

from collections.abc import Callable
from itertools import accumulate, pairwise
from struct import Struct
from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.store.config import StoreConfig
from broker_trio.store.index.index import Index
from broker_trio.store.index.rows import TAGS_KEY
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.placeholders import is_placeholder
from broker_trio.store.log.read_plan import GetStatus, ReadLimits, RecordRun, plan_reads
from broker_trio.store.log.sieve import RECORD, Sieve
from broker_trio.store.log.verify import all_good, good_records
from broker_trio.store.log.window import close_span, cut_records, join_records
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.store.queues.units import UNIT, UNIT_BYTES, decode_unit
from broker_trio.store.stats import StoreStats
from broker_trio.wire.records.properties import find_property
from broker_trio.wire.records.record import RECORD_SIZE_MIN, RecordInfo, check_record

__all__ = ["GetResult", "GetStatus", "StoreReader"]

RECORD_SIZE_MAX: Final = 16 << 20  # the largest frame
QUERY_BYTES_MAX: Final = 8 << 20
QUERY_ROUNDS_MAX: Final = 8  # index queries for one key, repeated if records have other keys
TIME_AT: Final = 36  # the bytes from sysFlag to storeTimestamp
TIME_BYTES: Final = 40
UNKNOWN: Final = -1
FOUND: Final = GetStatus.FOUND  # Python 3.11 looks up the members of an enum slowly
TRUSTED_BYTES: Final = 1 << 30
"""Bytes at the log's end: if they are in memory, they never left it, and need no check."""
LOGGED_MAX: Final = 1_000  # damaged records that are logged, each once

log = structlog.get_logger()
_INT: Final = Struct(">i")
_LONG: Final = Struct(">q")
Records = list[bytes]


class GetResult(msgspec.Struct, gc=False):
    """The result of `get`. `records` are whole stored records, `bytes` long in total."""

    status: GetStatus
    next_begin_offset: int
    min_offset: int
    max_offset: int
    records: Records
    count: int = 0
    bytes: int = 0
    last_physical_offset: int = UNKNOWN
    damaged: int = 0  # records that were passed over because they fail their checks


@final
class StoreReader:
    """Read access to one store."""

    def __init__(
        self,
        log: CommitLog,
        queues: ConsumeQueues,
        index: Index,
        config: StoreConfig,
        *,
        stats: StoreStats | None = None,
        query_bytes_max: int = QUERY_BYTES_MAX,
        trusted_bytes: int = TRUSTED_BYTES,
    ) -> None:
        self._log = log
        self._queues = queues
        self._index = index
        self._query_bytes_max = query_bytes_max
        self.visible_end: Callable[[], int] = lambda: log.max_offset
        self._page = ReadLimits(config.pull_count_hot_max, config.pull_bytes_hot_max)
        self._device_read = ReadLimits(config.pull_count_cold_max, config.pull_bytes_cold_max)
        self._scan_max = config.pull_scan_units_max
        self._stats = stats or StoreStats()
        self._trusted_bytes = trusted_bytes
        self._logged: set[int] = set()
        self.written_from = 0  # records before it were written by an earlier process

    # -- by queue offset --------------------------------------------------------------------------

    def get_nowait(
        self,
        topic: str,
        queue_id: int,
        offset: int,
        *,
        count_max: int,
        bytes_max: int | None = None,
        codes: frozenset[int] | None = None,
        joined: bool = False,
    ) -> GetResult:
        """Messages from `offset` on, from memory; `codes`: tags codes to select, None for all.

        With `joined` an item of `records` may hold several of them, which is cheaper. Raises
        `trio.WouldBlock` if one of them is not in memory.
        """
        queue = self._queues.get(topic, queue_id)
        if queue is None or not queue.min_offset <= offset < queue.max_offset:
            return outside(queue, offset)
        limits = self._page.asked(count_max, bytes_max)
        units = queue.units_nowait(offset, self._scan_count(limits, count_max, codes))
        # A held pull mostly wakes for one message, which needs no plan if its tag is wanted.
        wants_all = codes is None or (len(units) == UNIT_BYTES and UNIT.unpack(units)[2] in codes)
        whole = wants_all and units and self._in_one_read(queue, offset, units, limits, joined)
        if whole:
            return whole
        plan = plan_reads(units, offset, limits, codes, self._log.min_offset)
        result = self._result(queue, plan.status, plan.next_offset)
        for run in plan.runs:
            data = self._log.read_nowait(run.physical_offset, sum(run.sizes))
            self._take(queue, run, data, result, trusted=self._is_trusted(run.physical_offset))
        return self._finished(queue, offset, result)

    async def get(
        self,
        topic: str,
        queue_id: int,
        offset: int,
        *,
        count_max: int,
        bytes_max: int | None = None,
        codes: frozenset[int] | None = None,
    ) -> GetResult:
        """As `get_nowait`, but waits for the device. Raises `OSError`."""
        queue = self._queues.get(topic, queue_id)
        if queue is None or not queue.min_offset <= offset < queue.max_offset:
            await trio.lowlevel.checkpoint()
            return outside(queue, offset)
        limits = self._page.asked(count_max, bytes_max)
        units = await queue.units(offset, self._scan_count(limits, count_max, codes))
        plan = plan_reads(units, offset, limits, codes, self._log.min_offset)
        result = self._result(queue, plan.status, plan.next_offset)
        for run in plan.runs:
            for part in run.split(self._device_read):
                data = await self._read(part.physical_offset, sum(part.sizes))
                self._take(queue, part, data, result, trusted=False)
        return self._finished(queue, offset, result)

    def _in_one_read(
        self, queue: ConsumeQueue, offset: int, units: bytes, limits: ReadLimits, joined: bool
    ) -> GetResult | None:
        """The records of all these units, if they lie close together and none is damaged."""
        base, last, span = close_span(units)
        if not 0 < span <= limits.size:
            return None
        window = self._log.read_nowait(base, span)
        data = join_records(window, base, units)
        if not data or not all_good(
            data, units, queue.topic, queue.queue_id, offset, not self._is_trusted(base)
        ):
            return None
        records = [data] if joined else cut_records(window, base, units)
        assert records, "joined, but not cut"
        count = len(units) // UNIT_BYTES
        size = len(data)
        return GetResult(
            FOUND, offset + count, queue.min_offset, queue.max_offset, records, count, size, last
        )

    def _scan_count(self, limits: ReadLimits, count_max: int, codes: frozenset[int] | None) -> int:
        """The number of units to read: with a filter as many as a pull may scan."""
        return limits.records if codes is None else max(self._scan_max, count_max)

    @staticmethod
    def _result(queue: ConsumeQueue, status: GetStatus, next_offset: int) -> GetResult:
        return GetResult(status, next_offset, queue.min_offset, queue.max_offset, [])

    def _take(
        self, queue: ConsumeQueue, run: RecordRun, data: bytes, result: GetResult, *, trusted: bool
    ) -> None:
        """Add the records in `data` to the result, without damaged ones unless `trusted`."""
        sizes = run.sizes
        if len(sizes) == 1:
            records = [data]
        else:
            records = [data[begin:end] for begin, end in pairwise(accumulate(sizes, initial=0))]
        begin = run.physical_offset
        size = len(data)
        if not data:
            return  # the segment was deleted meanwhile
        records, bad = good_records(
            records, queue.topic, queue.queue_id, run.queue_offset, begin, not trusted
        )
        if bad:
            size = sum(map(len, records))
            result.damaged += len(bad)
            self._found_bad(queue, bad)
        if records:
            result.records += records
            result.count += len(records)
            result.bytes += size
            result.last_physical_offset = begin + sum(sizes) - sizes[-1]

    def _is_trusted(self, begin: int) -> bool:
        """Whether this process wrote the log from there on, within the last `TRUSTED_BYTES`."""
        return begin >= self.written_from and begin >= self._log.max_offset - self._trusted_bytes

    def _found_bad(self, queue: ConsumeQueue, positions: list[int]) -> None:
        """Count damaged records, and log each once, with its file."""
        self._stats.corrupt_records += len(positions)
        for position in positions:
            if position in self._logged or len(self._logged) >= LOGGED_MAX:
                continue
            self._logged.add(position)
            segment = self._log.segments.find(position)
            log.error(
                "reader.corrupt_record",
                topic=queue.topic, queue_id=queue.queue_id, position=position,
                path=None if segment is None else segment.path,
                at=None if segment is None else position - segment.base,
            )  # fmt: skip

    def _finished(self, queue: ConsumeQueue, offset: int, result: GetResult) -> GetResult:
        if result.status is GetStatus.FOUND and not result.count:
            result.status = GetStatus.MESSAGE_WAS_REMOVING
        elif result.status is GetStatus.OFFSET_FOUND_NULL:
            result.next_begin_offset = queue.next_file_offset(offset)
        return result

    # -- by properties ----------------------------------------------------------------------------

    def sift_nowait(self, sieve: Sieve, count_max: int, bytes_max: int | None) -> GetResult:
        """As `get_nowait`, for the messages that an unused sieve selects."""
        queue = self._queues.get(sieve.topic, sieve.queue_id)
        offset = sieve.next_offset
        if queue is None or not queue.min_offset <= offset < queue.max_offset:
            return outside(queue, offset)
        units = queue.units_nowait(offset, self._scan_max)
        limits = self._page.asked(count_max, bytes_max)
        for position, size in sieve.reads(units, limits, self._log.min_offset):
            sieve.window = self._log.read_nowait(position, size)
        return self._sifted(queue, offset, sieve, from_memory=True)

    async def sift(self, sieve: Sieve, count_max: int, bytes_max: int | None) -> GetResult:
        """As `sift_nowait`, but waits for the device. Raises `OSError`."""
        queue = self._queues.get(sieve.topic, sieve.queue_id)
        offset = sieve.next_offset
        if queue is None or not queue.min_offset <= offset < queue.max_offset:
            await trio.lowlevel.checkpoint()
            return outside(queue, offset)
        units = await queue.units(offset, self._scan_max)
        limits = self._page.asked(count_max, bytes_max)
        for position, size in sieve.reads(units, limits, self._log.min_offset):
            sieve.window = await self._read(position, size)
        return self._sifted(queue, offset, sieve, from_memory=False)

    def _sifted(
        self, queue: ConsumeQueue, offset: int, sieve: Sieve, *, from_memory: bool
    ) -> GetResult:
        found = sieve.found
        status = GetStatus.FOUND if found else GetStatus.NO_MATCHED_MESSAGE
        if sieve.next_offset == offset:
            status = GetStatus.OFFSET_FOUND_NULL
        result = self._result(queue, status, sieve.next_offset)
        result.damaged = len(sieve.damaged)
        self._found_bad(queue, sieve.damaged)
        if found and from_memory and self._is_trusted(found[0][1]):
            result.records = list(map(RECORD, found))
            result.count, result.bytes = len(found), sum(map(len, result.records))
            result.last_physical_offset = found[-1][1]
            return result
        for queue_offset, position, record in found:
            run = RecordRun(queue_offset, position, [len(record)])
            self._take(queue, run, record, result, trusted=False)
        return self._finished(queue, offset, result)

    # -- by commit-log offset ---------------------------------------------------------------------

    async def _read(self, physical_offset: int, size: int) -> bytes:
        try:
            return self._log.read_nowait(physical_offset, size)
        except trio.WouldBlock:
            return await self._log.read(physical_offset, size)

    async def record_at(self, physical_offset: int) -> bytes | None:
        """The record that begins at this offset, or None. Raises `OSError`.

        Verifies magic, position, lengths and checksums, because the offset may come from a client.
        """
        found = await self._checked_at(physical_offset)
        return None if found is None else found[0]

    async def _checked_at(self, physical_offset: int) -> tuple[bytes, RecordInfo] | None:
        await trio.lowlevel.checkpoint()
        if not self._log.min_offset <= physical_offset < self.visible_end():
            return None
        head = await self._read(physical_offset, _INT.size)
        if len(head) < _INT.size:
            return None
        (size,) = _INT.unpack(head)
        if not RECORD_SIZE_MIN <= size <= RECORD_SIZE_MAX:
            return None
        data = await self._read(physical_offset, size)
        info = check_record(data, 0, physical_offset)
        return (data, info) if isinstance(info, RecordInfo) and not is_placeholder(info) else None

    # -- by time ----------------------------------------------------------------------------------

    async def offset_by_time(
        self, topic: str, queue_id: int, timestamp_ms: int, upper: bool
    ) -> int:
        """The queue offset for a store time, within [min, max]; 0 for an unknown or empty queue.

        Without `upper`: the first message stored at or after it, or the max offset. With `upper`:
        the last message stored at or before it, or the min offset. Raises `OSError`.
        """
        await trio.lowlevel.checkpoint()
        queue = self._queues.get(topic, queue_id)
        if queue is None or queue.max_offset == 0:
            return 0
        low = queue.min_offset
        high = queue.max_offset
        while low < high:
            middle = (low + high) // 2
            stored_ms = await self._stored_ms(queue, middle)
            if stored_ms < timestamp_ms or (upper and stored_ms == timestamp_ms):
                low = middle + 1
            else:
                high = middle
        return max(low - upper, queue.min_offset)

    async def store_time_at(self, topic: str, queue_id: int, queue_offset: int) -> int:
        """The store time of one message in ms, -1 if the log does not have it. Raises `OSError`."""
        await trio.lowlevel.checkpoint()
        queue = self._queues.get(topic, queue_id)
        if queue is None or not queue.min_offset <= queue_offset < queue.max_offset:
            return UNKNOWN
        return await self._stored_ms(queue, queue_offset)

    async def _stored_ms(self, queue: ConsumeQueue, queue_offset: int) -> int:
        """The store time of one message; -1 for a deleted one."""
        try:
            data = queue.units_nowait(queue_offset, 1)
        except trio.WouldBlock:
            data = await queue.units(queue_offset, 1)
        unit = decode_unit(data)
        if unit is None or unit.physical_offset < self._log.min_offset:
            return UNKNOWN
        head = await self._read(unit.physical_offset + TIME_AT, TIME_BYTES)
        if len(head) < TIME_BYTES:
            return UNKNOWN
        (stored_ms,) = _LONG.unpack_from(head, 32 if head[3] & 0x10 else 20)
        return int(stored_ms)

    # -- by key -----------------------------------------------------------------------------------

    async def query_by_key(
        self, topic: str, key: str, count_max: int, begin_ms: int, end_ms: int
    ) -> list[bytes]:
        """The newest records of a topic with a key, stored within [begin, end] ms, oldest first.

        The key is a UNIQ_KEY, a word of KEYS, or `T#` and the whole TAGS. Deleted records and other
        keys with the same hash are left out. Returns at most `query_count_max` records and 8 MiB,
        but at least one record if there is any. Raises `OSError`.
        """
        found: dict[int, bytes] = {}
        wanted = key.encode("utf-8", "replace")
        below = self.visible_end()
        total = 0
        for _ in range(QUERY_ROUNDS_MAX):
            missing = count_max - len(found)
            offsets = await self._index.query(topic, key, missing, begin_ms, end_ms, below=below)
            for offset in reversed(offsets):
                below = offset
                record = await self._checked_at(offset)
                if record is None or not carries(record[1], topic, wanted, begin_ms, end_ms):
                    continue
                total += len(record[0])
                if found and total > self._query_bytes_max:
                    return [found[at] for at in sorted(found)]
                found[offset] = record[0]
            if not offsets or len(found) >= count_max:
                break
        return [found[at] for at in sorted(found)]


def outside(queue: ConsumeQueue | None, offset: int) -> GetResult:
    """The result for an offset at which the queue has no readable message."""
    if queue is None:
        return GetResult(GetStatus.NO_MATCHED_LOGIC_QUEUE, 0, 0, 0, [])
    low = queue.min_offset
    high = queue.max_offset
    if high == 0:
        return GetResult(GetStatus.NO_MESSAGE_IN_QUEUE, 0, low, high, [])
    if offset < low:
        return GetResult(GetStatus.OFFSET_TOO_SMALL, low, low, high, [])
    if offset == high:
        return GetResult(GetStatus.OFFSET_OVERFLOW_ONE, offset, low, high, [])
    assert offset > high, f"{offset} is inside [{low}, {high})"
    return GetResult(GetStatus.OFFSET_OVERFLOW_BADLY, high, low, high, [])


def carries(info: RecordInfo, topic: str, key: bytes, begin_ms: int, end_ms: int) -> bool:
    """Whether a record has this topic and key, and was stored within [begin, end] ms."""
    if info.topic != topic or not begin_ms <= info.store_timestamp_ms <= end_ms:
        return False
    if find_property(info.properties, b"UNIQ_KEY") == key:
        return True
    keys = find_property(info.properties, b"KEYS")
    if keys is not None and key in keys.split(b" "):
        return True
    return key.startswith(TAGS_KEY) and find_property(info.properties, b"TAGS") == key[2:]
