"""Selects the records of one pull by their properties. Reads nothing itself.

This serves SQL92 filters. Properties are only in the commit log, so every record of the queue has
to be read. `StoreReader.sift` gives a `Sieve` the queue's units, and does the reads that it asks
for. A window (window.py) may hold many records.

A pull ends when its response has enough records or bytes, or when it has done `WORK_MAX`. Work is
counted and not timed, so that simulated runs repeat. One operator applied to one byte of properties
counts as 1.
"""

from collections.abc import Iterator
from operator import itemgetter
from typing import Final, final

from broker_trio.model.sql.compiler import Selector
from broker_trio.store.log.read_plan import PLANNED_BYTES_MAX, ReadLimits
from broker_trio.store.log.verify import all_good
from broker_trio.store.log.window import (
    RECORD_WORK,
    Selected,
    join_records,
    select_records,
    window_size,
)
from broker_trio.store.queues.units import UNIT
from broker_trio.wire.records.record import RecordInfo, check_record, topic_field

WORK_MAX: Final = 1_000_000
READ_WORK: Final = 1_000  # The work of one read. Each 8 bytes that it returns add 1.
WINDOW_BYTES: Final = 64 << 10
RECORD: Final = itemgetter(2)  # of a `Selected`


def work_of(selector: Selector, properties_bytes: int) -> int:
    """The work of testing one message."""
    return (selector.operators + 1) * (properties_bytes + RECORD_WORK)


@final
class Sieve:
    """One pull's pass over a queue, from `next_offset` on."""

    def __init__(self, selector: Selector, topic: str, queue_id: int, offset: int) -> None:
        self._selector = selector
        self.topic = topic
        self.queue_id = queue_id
        self.next_offset = offset
        self.window = b""
        self.work = 0
        self._room = 0  # bytes that the response may still take
        self.found: list[Selected] = []
        self.has_doubt = False  # A unit does not fit its record, so the result is void.

    def reads(self, units: bytes, limits: ReadLimits, log_min: int) -> Iterator[tuple[int, int]]:
        """Yield the position and size of each read; the caller puts its bytes into `window`.

        If a unit points before the log's first offset, has an impossible size or does not match its
        record, this sets `has_doubt` and stops. The caller then reads one checked unit at a time.
        """
        rest = memoryview(units)
        self._room = limits.size
        while rest and self._room > 0 and self.work <= WORK_MAX:
            position, size, _ = UNIT.unpack_from(rest)
            if position < log_min or not 0 < size <= PLANNED_BYTES_MAX:
                self.has_doubt = True
                return
            yield position, window_size(rest, WINDOW_BYTES)
            self.work += READ_WORK + len(self.window) // 8
            count = self._test_window(rest, position, size, limits.records)
            if not self._are_right(bytes(rest[: count * UNIT.size]), position):
                self.has_doubt = True
                return
            self.next_offset += count
            rest = rest[count * UNIT.size :]

    def _are_right(self, units: bytes, base: int) -> bool:
        """Whether the records that were tested are the messages of these units."""
        records = join_records(self.window, base, units)
        return records is not None and all_good(
            records, units, self.topic, self.queue_id, self.next_offset, False
        )

    def matches(self, record: RecordInfo) -> bool:
        """Test a record that the caller has read by itself."""
        self.work += READ_WORK + work_of(self._selector, len(record.properties))
        return self._selector.matches(record.properties)

    def _test_window(self, units: memoryview, base: int, size: int, count_max: int) -> int:
        """Test the first record and those that came with it; return how many are dealt with."""
        found = self.found
        weight = self._selector.operators + 1
        selected, count, work = select_records(
            self.window, base, units, self.next_offset, len(topic_field(self.topic)),
            self._selector.matches.args, max(WORK_MAX - self.work, 0) // weight,
            count_max - len(found),
        )  # fmt: skip
        if not count:  # `select_records` cannot handle the first record, so test it the slow way.
            count = 1
            work = size + READ_WORK
            record = self.window[:size]
            if self._matches_unusual(record, base):
                selected = [(self.next_offset, base, record)]
        self.work += weight * work  # as `work_of` counts
        found += selected
        room = self._room - sum(map(len, map(RECORD, selected)))
        self._room = 0 if len(found) == count_max else room
        # If the matches exceed the response's size, leave the last ones to the next pull.
        while room < 0 and len(found) > 1:
            offset, _, record = found.pop()
            room = room + len(record)
            count = offset - self.next_offset
        return count

    def _matches_unusual(self, record: bytes, position: int) -> bool:
        """Test a record that is tiny, has no properties, is damaged or was deleted meanwhile."""
        info = check_record(record, 0, position, verify_crc=False)
        return isinstance(info, RecordInfo) and self._selector.matches(info.properties)
