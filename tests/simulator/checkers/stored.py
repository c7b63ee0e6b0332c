"""Checks a store that was opened after a crash against the journal of the messages sent to it.

A test notes each message in a `SentJournal`, crashes and reopens the store, and calls `check_all`.
Each check raises `AssertionError` with the name of the first wrong message:

    acknowledged  (I1) acknowledged messages are readable, the same bytes at the same offsets
    sent      (I2, I3) every record of the log was sent, with the same bytes, and is there once
    dense         (I5) unit k of a consume queue is the record with queueOffset k, without gaps
    indexed            every key finds its record
    bounds             0 <= min <= max for every queue; nothing points beyond the log's end

The log is read by its own scanner and the queues by their own reader, so a bug in one of them shows
as a difference from the journal.

I1 to I5 are the invariants' numbers in tests/simulator/invariants.py. A `Draft` is a message as
it was given to the store, and `Appended` holds the offsets that the store gave it.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import final

from broker_trio.store.entry import Appended, Entry
from broker_trio.store.log.commit_log import COMMIT_LOG_DIRECTORY
from broker_trio.store.log.reader import GetStatus
from broker_trio.store.log.scan import RecoveryProgress, scan
from broker_trio.store.store import Draft, Store
from broker_trio.wire.records.properties import parse_properties
from broker_trio.wire.records.record import decode_record

UNQUEUED = 0x4  # of sysFlag: PREPARED and ROLLBACK enter no queue
ROLLBACK = 0xC


@dataclass(slots=True)
class SentMessage:
    """One message of a workload; `name` is its UNIQ_KEY and unique."""

    name: str
    draft: Draft
    at: Appended
    acknowledged: bool = False


@final
@dataclass(slots=True)
class SentJournal:
    """All messages that were sent to one store, over all its restarts."""

    sent: list[SentMessage] = field(default_factory=list)

    def add(self, name: str, draft: Draft, at: Appended) -> Callable[[bool], None]:
        """Note a message; return the callback for `Store.when_durable`."""
        one = SentMessage(name, draft, at)
        self.sent.append(one)

        def done(durable: bool) -> None:
            one.acknowledged = one.acknowledged or durable

        return done

    @property
    def acknowledged_count(self) -> int:
        return sum(one.acknowledged for one in self.sent)


async def records_of(store: Store) -> list[Entry]:
    """All records of the commit log, decoded from its bytes."""
    entries: list[Entry] = []
    found = await scan(
        store.log.segments,
        store.log.min_offset,
        doubt_from=1 << 62,
        on_entries=entries.extend,
        progress=RecoveryProgress(),
    )
    end = max(store.log.written_offset, found.begin)
    assert found.end == end or not entries, f"the log reads up to {found.end}, its end is {end}"
    return entries


def check_log_unrepaired(store: Store) -> None:
    """Check that the commit log needed no repair, which could hide a missing fsync."""
    findings = store.integrity.report().findings
    in_log = [finding for finding in findings if finding.path.startswith(COMMIT_LOG_DIRECTORY)]
    assert not in_log, f"bytes that were on disk needed a repair: {in_log}"


async def check_all(store: Store, journal: SentJournal) -> None:
    """Run all checks of this module."""
    entries = await records_of(store)
    check_log_unrepaired(store)
    await check_acknowledged(store, journal)
    await check_sent(store, journal, entries)
    check_dense(store, entries)
    await check_indexed(store, entries)
    check_bounds(store)
    check_log_unrepaired(store)  # These reads have compared the log with its checksums.


async def check_acknowledged(store: Store, journal: SentJournal) -> None:
    """Acknowledged messages are there, with the same bytes at the same offsets."""
    for one in journal.sent:
        if not one.acknowledged or one.at.physical_offset < store.log.min_offset:
            continue
        record = await store.reader.record_at(one.at.physical_offset)
        assert record is not None, f"{one.name} was acknowledged at {one.at} and is lost"
        check_content(record, one)
        if one.draft.sys_flag & UNQUEUED:
            continue
        got = await store.reader.get(
            one.draft.topic, one.draft.queue_id, one.at.queue_offset, count_max=1, codes=None
        )
        assert got.status is GetStatus.FOUND, f"{one.name} is not in its queue: {got.status}"
        assert b"".join(got.records)[: len(record)] == record, f"{one.name}: its queue has another"


def check_content(record: bytes, one: SentMessage) -> None:
    """A stored record has exactly the contents that were sent."""
    message = decode_record(record)
    draft = one.draft
    assert message.stored_body == draft.body, f"{one.name}: another body"
    assert message.properties == parse_properties(draft.properties), f"{one.name}: properties"
    assert (message.topic, message.queue_id) == (draft.topic, draft.queue_id), one.name
    assert (message.flag, message.sys_flag) == (draft.flag, draft.sys_flag), one.name
    assert message.queue_offset == one.at.queue_offset, f"{one.name}: another queue offset"
    assert message.born_timestamp_ms == draft.born_timestamp_ms, one.name


async def check_sent(store: Store, journal: SentJournal, entries: list[Entry]) -> None:
    """The log has only messages that were sent, and none twice."""
    by_offset = {(one.at.physical_offset, one.name): one for one in journal.sent}
    for entry in entries:
        name = parse_properties(entry.properties).get("UNIQ_KEY", "")
        one = by_offset.pop((entry.physical_offset, name), None)
        assert one is not None, f"{name!r} at {entry.physical_offset} was not sent, or is doubled"
        record = await store.reader.record_at(entry.physical_offset)
        assert record is not None, f"{name} cannot be read"
        check_content(record, one)
    times = [entry.store_timestamp_ms for entry in entries]
    assert times == sorted(times), "store times step back"


def check_dense(store: Store, entries: list[Entry]) -> None:
    """Consume queues have exactly their records of the log, each at its offset."""
    expected: dict[tuple[str, int], list[Entry]] = {}
    for entry in entries:
        if not entry.sys_flag & UNQUEUED:
            expected.setdefault((entry.topic, entry.queue_id), []).append(entry)
    for key, records in expected.items():
        queue = store.queues.get(*key)
        assert queue is not None, f"queue {key} is missing"
        offsets = [record.queue_offset for record in records]
        assert offsets == list(range(offsets[0], offsets[0] + len(offsets))), f"{key}: {offsets}"
        assert (queue.min_offset, queue.max_offset) == (offsets[0], offsets[-1] + 1), (
            f"{key} is {queue.min_offset}..{queue.max_offset}, the log has {offsets[0]}.."
        )
        for record in records:
            unit = queue.unit_at(record.queue_offset)
            wanted = (record.physical_offset, record.size, record.tags_code)
            assert unit == wanted, f"{key} unit {record.queue_offset}: {unit}, wanted {wanted}"
        assert store.queues.next_offset(*key) == offsets[-1] + 1, f"{key} would leave a gap"
    for queue in store.queues:
        if (queue.topic, queue.queue_id) not in expected:
            assert queue.min_offset == queue.max_offset, f"{queue.directory} has units of no record"


async def check_indexed(store: Store, entries: list[Entry]) -> None:
    """The key index finds each record by its key and store time.

    Without the time, each query would read all files of the simulation's tiny index.
    """
    for entry in entries:
        name = parse_properties(entry.properties).get("UNIQ_KEY")
        if name is None or entry.sys_flag & ROLLBACK == ROLLBACK:
            continue
        stored_ms = entry.store_timestamp_ms
        found = await store.index.query(entry.topic, name, 32, begin_ms=stored_ms, end_ms=stored_ms)
        assert entry.physical_offset in found, f"{name} is not in the index"


def check_bounds(store: Store) -> None:
    """No offset is beyond the end of the log."""
    end = store.log.max_offset
    for queue in store.queues:
        assert 0 <= queue.min_offset <= queue.max_offset, f"{queue.directory}: min and max"
        assert queue.physical_end <= end, f"{queue.directory} points behind the log's end"
    assert store.log.flushed_offset <= store.log.written_offset <= end
    assert store.dispatched_to() <= end
