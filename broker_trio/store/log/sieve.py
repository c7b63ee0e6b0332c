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
from broker_trio.wire.records.record import RecordInfo, check_record, topic_field

WORK_MAX: Final = 1_000_000
RECORD_WORK: Final = 100  # counted as further bytes of properties
READ_WORK: Final = 1_000  # for a read, and one more for each 8 bytes of it
WINDOW_BYTES: Final = 64 << 10
CLOSE_BYTES: Final = 8 << 10  # from record to record; beyond it, a read for each is cheaper

_V6: Final = SysFlag.BORNHOST_V6 | SysFlag.STOREHOST_V6
_FLAG_AT: Final = 39  # the lowest byte of sysFlag
_LENGTH_AT: Final = tuple(84 + 12 * (flag & _V6).bit_count() for flag in range(256))
_HEAD_BYTES_MAX: Final = 112
_LENGTH: Final = Struct(">I")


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
        self.found: list[tuple[int, int, bytes]] = []  # queue offset, physical offset, record
        self.damaged: list[int] = []  # physical offsets

    def reads(self, units: bytes, limits: ReadLimits, log_min: int) -> Iterator[tuple[int, int]]:
        """Yield the position and size of each read; the caller puts its bytes into `window`."""
        if not units:
            return
        last_end = sum(UNIT.unpack_from(units, len(units) - UNIT.size)[:2])
        matches, found, length_of = self._selector.matches, self.found, _LENGTH.unpack_from
        weight, lengths = self._selector.operators + 1, 4 + len(topic_field(self.topic)) + 2
        count_max, room = limits
        data, base, filled = b"", 0, 0
        for position, size, _ in UNIT.iter_unpack(units):
            if size <= 0 or self.work > WORK_MAX or (size > room and found):
                return
            self.next_offset += 1
            at = position - base
            if at < 0 or at + size > filled:
                if position < log_min or size == PRE_BLANK_SIZE:
                    continue
                yield position, _read_size(size, last_end - position, len(units) // UNIT.size)
                data, base, filled, at = self.window, position, len(self.window), 0
                self.work += READ_WORK + filled // 8
            begin = end = at + size
            if size > _HEAD_BYTES_MAX and end <= filled:
                begin = at + _LENGTH_AT[data[at + _FLAG_AT]]
                begin += length_of(data, begin)[0] + lengths
            if begin < end and data[begin - 1] == (end - begin) & 0xFF:
                self.work += weight * (end - begin + RECORD_WORK)  # `work_of`, without the call
                is_match = matches(data[begin:end])
            else:
                is_match = self._matches_unusual(data[at:end], position)
            if is_match:
                found.append((self.next_offset - 1, position, data[at:end]))
                room = room - size if len(found) < count_max else 0

    def _matches_unusual(self, record: bytes, position: int) -> bool:
        """Test a record that is tiny, has no properties, is damaged or was deleted meanwhile."""
        info = check_record(record, 0, position)
        if isinstance(info, RecordInfo):
            self.work += READ_WORK + work_of(self._selector, len(info.properties))
            return self._selector.matches(info.properties)
        if record:
            self.damaged.append(position)
        return False


def _read_size(size: int, rest: int, count: int) -> int:
    """The bytes to read for a record, if up to `count` records lie within the next `rest`."""
    return max(size, min(rest, WINDOW_BYTES)) if rest <= count * CLOSE_BYTES else size
