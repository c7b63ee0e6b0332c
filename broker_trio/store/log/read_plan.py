"""Selects the records of one pull from units of the consume queue. Reads nothing itself.

The rules are those of Apache's broker, checked for each unit in this order:

    scanned   the pull has looked at as many units as it may: stop
    full      another record would exceed the count or the bytes: stop, except at the first record
    removed   the log has no such record any more, or the unit is a pre-blank: skip
    filtered  the subscription does not have this tags code: skip
    taken

If no record was taken, the status gives the reason for which the last unit was skipped, and the
next pull continues after the scanned units. Adjacent records of the log form a `RecordRun`, which
is read at once.

Tags codes are compared as signed 32-bit numbers, the range of a tag's hash; the units of some
queues have larger values (times of delivery).
"""

from collections.abc import Iterator
from enum import Enum
from typing import Final, NamedTuple

from broker_trio.model.hashes import signed32
from broker_trio.store.queues.units import LOST_CODE, PRE_BLANK_SIZE, UNIT

BYTES_MIN: Final = 100  # a client's smaller limit counts as this, as in Apache's broker


class GetStatus(Enum):
    """The result of a read; clients see RocketMQ's names as the response's remark."""

    FOUND = 0
    NO_MATCHED_MESSAGE = 1
    MESSAGE_WAS_REMOVING = 2
    OFFSET_FOUND_NULL = 3
    OFFSET_OVERFLOW_BADLY = 4
    OFFSET_OVERFLOW_ONE = 5
    OFFSET_TOO_SMALL = 6
    NO_MATCHED_LOGIC_QUEUE = 7
    NO_MESSAGE_IN_QUEUE = 8
    OFFSET_RESET = 9


class ReadLimits(NamedTuple):
    """The largest result of one pull. Its first record may be larger."""

    records: int
    size: int  # bytes

    def asked(self, count_max: int, bytes_max: int | None) -> "ReadLimits":
        """These limits, reduced to the ones that a client asks for."""
        records, size = self
        if bytes_max is not None and bytes_max < size:
            size = max(bytes_max, BYTES_MIN)
        elif count_max >= records:
            return self
        return ReadLimits(min(max(count_max, 1), records), size)


class RecordRun(NamedTuple):
    """Records of one queue that are adjacent in the log."""

    queue_offset: int  # of the first
    physical_offset: int
    sizes: list[int]  # bytes, in order

    def split(self, limits: ReadLimits) -> Iterator["RecordRun"]:
        """The same records in shorter runs within `limits`; a single record may be larger."""
        begin = total = 0
        position = self.physical_offset
        for n, size in enumerate(self.sizes):
            if n > begin and (n - begin >= limits.records or total + size > limits.size):
                yield RecordRun(self.queue_offset + begin, position, self.sizes[begin:n])
                begin = n
                position = position + total
                total = 0
            total += size
        yield RecordRun(self.queue_offset + begin, position, self.sizes[begin:])


class ReadPlan(NamedTuple):
    """The records to read, and the response if all of them can be read."""

    runs: list[RecordRun]
    next_offset: int
    status: GetStatus


def plan_reads(
    units: bytes,
    begin: int,
    limits: ReadLimits,
    codes: frozenset[int] | None,
    log_min: int,
) -> ReadPlan:
    """The plan for consecutive units from queue offset `begin` on; 5 µs for 32 of them."""
    runs: list[RecordRun] = []
    sizes: list[int] = []
    run_end = -1
    count = total = 0
    count_max, bytes_max = limits
    offset = begin
    status = GetStatus.OFFSET_FOUND_NULL
    for position, size, code in UNIT.iter_unpack(units):
        if position == run_end and codes is None:  # most units: adjacent records, no filter
            total += size
            if total > bytes_max or count == count_max:
                break
            sizes.append(size)
            run_end += size
            count += 1
            offset += 1
            continue
        if size <= 0 or (count and (count >= count_max or total + size > bytes_max)):
            break
        offset += 1
        if position < log_min or size == PRE_BLANK_SIZE:
            status = GetStatus.MESSAGE_WAS_REMOVING
            continue
        if (
            codes is not None
            and code not in codes
            and signed32(code) not in codes
            and code != LOST_CODE
        ):
            status = GetStatus.NO_MATCHED_MESSAGE
            continue
        if position == run_end:
            sizes.append(size)
        else:
            sizes = [size]
            runs.append(RecordRun(offset - 1, position, sizes))
        run_end = position + size
        count += 1
        total += size
    return ReadPlan(runs, offset, GetStatus.FOUND if count else status)
