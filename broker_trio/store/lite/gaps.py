"""Finds out why a lite topic has no message at an offset, before its reader skips that offset.

`LiteReader` calls `explain_unit` if a unit leads to no valid record, and `explain_gap` if offsets
have no unit.

Units have no checksum, so only the commit log can tell a lost message from a damaged index. If the
index is damaged, these functions start its rebuild and raise `Refused`.
"""

from typing import Final, NamedTuple

from broker_trio.store.lite.follower import LiteFollower
from broker_trio.store.lite.log_scan import is_lost, scan_chunk
from broker_trio.store.lite.records import LiteKey, LiteMessage, find_message
from broker_trio.store.lite.state import LiteTopic
from broker_trio.store.lite.table import LiteUnit
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.placeholders import UNNAMED_TOPIC, is_placeholder
from broker_trio.wire.records.record import RecordInfo, check_record

SEARCHED_BYTES_AT_ONCE: Final = 128 << 10


class LiteGap(NamedTuple):
    """Lite offsets without a message, and the commit-log offset of the damage that took them."""

    offsets: range
    damaged_at: int | None


async def explain_unit(
    follower: LiteFollower, log: CommitLog, key: LiteKey, topic: LiteTopic, units: list[LiteUnit]
) -> LiteGap | None:
    """Explain why the first unit leads to no valid record.

    * Retention has deleted the record: a gap of all deleted units, without `damaged_at`.
    * The record was declared lost, or its body is still wrong after a repair: a gap of one message.
    * The record was repaired or deleted meanwhile: None, and the caller reads again.
    * The unit points outside its lite topic, or not at its message: the index is damaged.
    """
    unit = units[0]
    if unit.offset < topic.first:
        return None  # Retention has deleted it meanwhile, and the first offset has moved on.
    if not topic.first_position <= unit.position <= topic.parent.last_position:
        raise follower.file.report_damage(f"{unit} lies outside its lite topic")
    if unit.position < log.min_offset:
        deleted_count = sum(one.position < log.min_offset for one in units)
        return LiteGap(range(unit.offset, unit.offset + deleted_count), damaged_at=None)
    damaged = LiteGap(range(unit.offset, unit.offset + 1), damaged_at=unit.position)
    if await is_lost(log, unit.position):
        return damaged
    # Report the record as damaged, and wait until the log has repaired it or declared it lost.
    await log.suspects.wait(unit.position, unit.position + 1, "a bad record")
    if await is_lost(log, unit.position):
        return damaged
    record = await log.read(unit.position, unit.size)
    if unit.position < log.min_offset:
        return None
    found = check_record(record, 0, unit.position, verify_crc=False)
    if (
        not isinstance(found, RecordInfo)
        or found.size != unit.size
        or find_message(found.topic, found.properties) != LiteMessage(key, unit.offset)
    ):
        raise follower.file.report_damage(f"{unit} does not lead to its record")
    is_repaired = isinstance(check_record(record, 0, unit.position), RecordInfo)
    return None if is_repaired else damaged


async def explain_gap(
    follower: LiteFollower, log: CommitLog, key: LiteKey, topic: LiteTopic, missing: range
) -> LiteGap:
    """Search the log between the neighbours of offsets that have no unit.

    An intact index has such gaps where records were lost, and where Apache's broker has used up
    an offset for a dead letter. So there are three outcomes:

    * The log has a message with one of these offsets: the index is damaged.
    * It has damage there, or a placeholder that may be for the parent topic, `key[0]`: a gap with
      `damaged_at`, which the reader counts as damaged messages.
    * It has neither: a gap without `damaged_at`, which the reader just skips.
    """
    if not missing:
        raise follower.file.report_damage(f"the units of {key[1]!r} are out of order")
    following = follower.table.find_unit(topic.id, missing.stop)
    last = follower.applied_offset - 1 if following is None else following.position
    before = await follower.file.read_units(topic.id, missing.start - 1, missing.start, 1)
    position = before[0].position if before else topic.first_position
    damaged_at = None
    while (position := max(position, log.min_offset)) <= min(last, log.written_offset - 1):
        chunk = await scan_chunk(
            log, position, log.written_offset, chunk_bytes=SEARCHED_BYTES_AT_ONCE
        )
        entries = [entry for entry in chunk.entries if entry.physical_offset <= last]
        for _, message in follower.table.find_messages(entries):
            if message.key == key and message.offset in missing:
                problem = f"message {message.offset} of {key[1]!r} has no unit"
                raise follower.file.report_damage(problem)
        if chunk.damaged_at is not None:
            damaged_at = chunk.damaged_at
        for entry in filter(is_placeholder, entries):
            if entry.topic in {key[0], UNNAMED_TOPIC}:
                damaged_at = entry.physical_offset
        position = chunk.end
    return LiteGap(missing, damaged_at)
