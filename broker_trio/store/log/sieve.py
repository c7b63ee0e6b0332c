"""Selects the records of one pull by their properties. Reads nothing itself.

Properties are only in the commit log, so every record of the queue has to be read. Where they lie
close together, one read brings many of them, along with those of other queues in between.

A pull ends at the limits of read_plan.py, or when it has done `WORK_MAX`. Work is counted and not
timed, so that simulated runs repeat. Its unit is one operator applied to one byte of properties.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final, final

from broker_trio.model.message import SysFlag
from broker_trio.model.sql.compiler import Selector
from broker_trio.store.log.read_plan import ReadLimits
from broker_trio.store.queues.units import PRE_BLANK_SIZE, UNIT
from broker_trio.wire.records.record import HEAD_SIZES, RecordInfo, check_record, topic_field

WORK_MAX: Final = 1_000_000
RECORD_WORK: Final = 100  # counted as further bytes of properties
READ_WORK: Final = 1_000  # for a read, and one more for each 8 bytes of it
WINDOW_BYTES: Final = 64 << 10
CLOSE_BYTES: Final = 8 << 10  # from record to record; beyond it, a read for each is cheaper

_V6: Final = int(SysFlag.BORNHOST_V6 | SysFlag.STOREHOST_V6)
_HEAD_BYTES_MAX: Final = max(HEAD_SIZES)
_HEAD: Final = Struct(">39xB44xI")  # the lowest byte of sysFlag, and bodyLength if hosts are IPv4
_SHIFT: Final = tuple(12 * (flag & _V6).bit_count() for flag in range(256))  # by IPv6 hosts
_PLACE: Final = Struct(">qi8x")  # a unit without its tags code


def work_of(selector: Selector, properties_bytes: int) -> int:
    """The work of testing one message."""
    return (selector.operators + 1) * (properties_bytes + RECORD_WORK)


@final
class Sieve:
    """One pull's pass over a queue, from `next_offset` on."""

    def __init__(self, selector: Selector, topic: str, queue_id: int, offset: int) -> None:
        self._selector = selector
        self.topic, self.queue_id, self.next_offset = topic, queue_id, offset
        self.window = b""
        self.work = 0
        self._room = 0  # bytes that the answer may still take
        self.found: list[tuple[int, int, bytes]] = []  # queue offset, physical offset, record
        self.damaged: list[int] = []  # physical offsets

    def reads(self, units: bytes, limits: ReadLimits, log_min: int) -> Iterator[tuple[int, int]]:
        """Yield the position and size of each read; the caller puts its bytes into `window`."""
        rest, self._room = memoryview(units), limits.size
        while rest and self._room > 0 and self.work <= WORK_MAX:
            position, size, _ = UNIT.unpack_from(rest)
            count = 1
            if position >= log_min and 0 < size != PRE_BLANK_SIZE:
                yield position, _read_size(rest)
                self.work += READ_WORK + len(self.window) // 8
                count = self._test_window(rest, position, limits.records)
            elif size <= 0:
                return
            self.next_offset += count
            rest = rest[count * UNIT.size :]

    def _test_window(self, units: memoryview, base: int, count_max: int) -> int:
        """Test the first record and those that came with it; return how many are dealt with."""
        data, filled, found = self.window, len(self.window), self.found
        matches, head_at = self._selector.matches, _HEAD.unpack_from
        weight = self._selector.operators + 1
        fixed = _HEAD.size + len(topic_field(self.topic)) + 2
        budget = left = max(WORK_MAX - self.work, 0) // weight  # as `work_of` counts
        count = 0
        for position, size in _PLACE.iter_unpack(units):
            at = position - base
            end = at + size
            if end <= filled and size > _HEAD_BYTES_MAX and at >= 0 and left >= 0:
                flag, variable = head_at(data, at)
                if flag and (shift := _SHIFT[flag]):
                    variable = shift + head_at(data, at + shift)[1]
                length = size - variable - fixed
            elif count:
                break
            else:
                length = 0
            if length > 0 and data[(begin := end - length) - 1] == length & 0xFF:
                left -= length + RECORD_WORK
                is_match = matches(data[begin:end])
            else:
                left -= size + READ_WORK
                is_match = self._matches_unusual(data[at:end], position)
            if is_match:
                self._room -= size
                if found and self._room < 0:
                    break
                found.append((self.next_offset + count, position, data[at:end]))
                if len(found) == count_max:
                    self._room = filled = 0  # ends both loops
            count += 1
        self.work += weight * (budget - left)
        return count

    def _matches_unusual(self, record: bytes, position: int) -> bool:
        """Test a record that is tiny, has no properties, is damaged or was deleted meanwhile."""
        info = check_record(record, 0, position)
        if isinstance(info, RecordInfo):
            return self._selector.matches(info.properties)
        if record:
            self.damaged.append(position)
        return False


def _read_size(units: memoryview) -> int:
    """The bytes to read for the first of these units, and for those close behind it."""
    position, size, _ = UNIT.unpack_from(units)
    span = sum(UNIT.unpack_from(units, len(units) - UNIT.size)[:2]) - position
    is_close = span <= len(units) // UNIT.size * CLOSE_BYTES
    return int(max(size, min(span, WINDOW_BYTES)) if is_close else size)
