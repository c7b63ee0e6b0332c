"""Tests the whole store: start and stop, recovery from damage, and stores that Apache wrote."""

import random
from collections.abc import Awaitable, Callable
from functools import partial

import msgspec
import pytest
import trio

from broker_trio.model.errors import Refused, StoreCorrupt, StoreFailed
from broker_trio.sim.disk import SimDisk
from broker_trio.store.config import TINY
from broker_trio.store.entry import Appended, Entry
from broker_trio.store.log.reader import GetStatus
from broker_trio.store.recovery.checkpoint import Checkpoint, encode_checkpoint, load_checkpoint
from broker_trio.store.recovery.watermarks import WATERMARKS_PATH, load_watermarks
from broker_trio.store.store import Recovered, Store
from broker_trio.wire.integrity import LostRun
from broker_trio.wire.records.record import record_parts
from tests.sim.store.store_workload import (
    ASYNC,
    HOST,
    SYNC,
    draft,
    files,
    live,
    new_store,
    nothing,
    reboot,
    running,
    sending,
)
from tests.simulator.checkers.stored import SentJournal, check_acknowledged, check_all
from tests.waiting import until

FIRST = "commitlog/" + "0" * 20


async def filled(disk: SimDisk, count: int = 60, *, stop: bool = True) -> SentJournal:
    """A store with small messages in two queues, stopped cleanly or left by a kill."""
    journal = SentJournal()
    async with running(disk, SYNC, stop=stop) as store:
        for n in range(count):
            one = draft(f"m{n:031d}", queue_id=n % 2)
            at = store.appender.append(one)
            journal.add(f"m{n:031d}", one, at)(True)
            store.write_out()
            await trio.sleep(0.002)
        await store.wait_flushed(store.log.max_offset)
        await trio.sleep(0.3)
    disk.restart()
    return journal


def checks(journal: SentJournal) -> Callable[[Store], Awaitable[None]]:
    return lambda store: check_all(store, journal)


# -- life -----------------------------------------------------------------------------------------


async def test_opening_refuses_and_then_reports(disk: SimDisk, nursery: trio.Nursery) -> None:
    """Before `started` appends are refused; afterwards the store says what it found."""
    store = new_store(disk, TINY)
    with pytest.raises(Refused, match="being recovered"):
        store.appender.append(draft("a" * 32))
    recovered: Recovered = await nursery.start(store.run)
    assert recovered == store.recovered
    assert (recovered.clean, recovered.truncated_to, recovered.records) == (True, 0, 0)
    assert store.progress.phase == "done"
    assert store.appender.append(draft("a" * 32)).queue_offset == 0


async def test_a_clean_stop_leaves_nothing_to_do(disk: SimDisk) -> None:
    """After `stop`: no abort file, the next start scans nothing, cuts nothing and finds all."""
    journal = await filled(disk)
    assert not disk.exists("abort")
    recovered = await live(disk, SYNC, checks(journal), stop=True)
    assert (recovered.clean, recovered.records, recovered.was_cut) == (True, 0, False)
    assert recovered.newest is not None
    assert recovered.truncated_to == recovered.newest.physical_offset + recovered.newest.size


async def test_stopping_refuses_and_is_done_once(disk: SimDisk) -> None:
    """After `stop` appends are refused, and stopping again changes nothing."""
    async with running(disk, SYNC) as store:
        store.appender.append(draft("a" * 32))
        await store.stop()
        with pytest.raises(Refused, match="stopping"):
            store.appender.append(draft("b" * 32))
        operations = disk.faults.operations
        await store.stop()
        assert disk.faults.operations == operations
    assert not disk.exists("abort")


async def test_cancelled_everything_written_is_kept(disk: SimDisk) -> None:
    """A cancelled run is an unclean stop, and the next start finds what was written out."""
    journal = await filled(disk, stop=False)
    assert disk.read("abort") == b"1"
    recovered = await live(disk, SYNC, checks(journal))
    assert not recovered.clean


async def test_a_store_that_is_in_use_is_not_opened(disk: SimDisk) -> None:
    """Two processes on one directory: the second one ends before it touches anything."""
    async with running(disk, SYNC):
        operations = disk.faults.operations
        with pytest.RaisesGroup(BlockingIOError, allow_unwrapped=True):
            await live(disk, SYNC, nothing)
        assert disk.faults.operations == operations


@pytest.mark.parametrize(("config", "visible"), [(ASYNC, True), (SYNC, False)])
async def test_readers_see_only_confirmed_messages(
    disk: SimDisk, config: object, visible: bool
) -> None:
    """ASYNC_FLUSH shows a message once it is written, SYNC_FLUSH once it is on disk."""
    async with running(disk, config) as store:
        seen: list[Entry] = []
        store.arrivals.append(seen.extend)
        at = store.appender.append(draft("a" * 32))
        assert store.undispatched_bytes == at.size
        store.write_out()
        got = store.reader.get_nowait("T", 0, 0, count_max=1, codes=None)
        assert (got.status is GetStatus.FOUND) == visible == bool(seen)
        await store.wait_flushed(at.next_physical_offset)
        got = store.reader.get_nowait("T", 0, 0, count_max=1, codes=None)
        assert (got.count, len(seen), store.undispatched_bytes) == (1, 1, 0)


async def test_a_failed_fsync_of_derived_files_ends_the_store() -> None:
    """Consume queues and index obey the same rule as the log: an error is the end."""
    for path in ("consumequeue", "index", "broker_trio"):
        disk = SimDisk(random.Random(1))

        async def use(store: Store, path: str = path, disk: SimDisk = disk) -> None:
            disk.faults.fail("flush", path=path)
            store.appender.append(draft("a" * 32))
            store.write_out()
            await trio.sleep(5)

        with pytest.RaisesGroup(StoreFailed, flatten_subgroups=True):
            await live(disk, SYNC, use)


# -- damage ---------------------------------------------------------------------------------------


async def damaged(disk: SimDisk) -> SentJournal:
    """An unclean stop, and a rotten bit in a record that had been on disk, below the newest marks.

    The marks that were there before the last records were stored are put back: the scan begins
    before the damage, as after a longer pause between checkpoints.
    """
    journal = await filled(disk, 5)
    marks = disk.read(WATERMARKS_PATH)
    async with running(disk, SYNC) as store:
        for n in range(5, 15):
            one = draft(f"m{n:031d}", queue_id=n % 2)
            journal.add(f"m{n:031d}", one, store.appender.append(one))(True)
        await store.wait_flushed(store.log.max_offset)
        await trio.sleep(0.3)
    disk.restart()
    disk.flip_bit(FIRST, (journal.sent[8].at.physical_offset + 90) * 8)
    await disk.replace("old-marks", marks)
    return journal


async def test_start_without_marks_loses_only_the_damaged_record(disk: SimDisk) -> None:
    journal = await damaged(disk)
    disk.unlink("broker_trio/watermarks.cbor")  # the checkpoint still says what was on disk
    lost = journal.sent.pop(8)
    for _ in range(2):
        async with running(disk, SYNC, stop=True) as store:
            await check_acknowledged(store, journal)
            (finding,) = store.findings.state.losses
            assert (FIRST, lost.at.physical_offset) == (finding.path, finding.position)
            assert finding.messages == (LostRun("T", 0, lost.at.queue_offset, 1),)
        disk.restart()


def zero_tail(disk: SimDisk, position: int) -> None:
    disk.zero_range(
        f"commitlog/{position // 4096 * 4096:020d}", position % 4096, 4096 - position % 4096
    )


async def test_lost_end_of_unknown_length_is_cut_only_when_accepted(disk: SimDisk) -> None:
    """With the flag the log ends before the damage, once: the next start is an ordinary one."""
    journal = await filled(disk)
    end = journal.sent[-3].at.physical_offset
    zero_tail(disk, end)
    disk.unlink("broker_trio/watermarks.cbor")
    before = files(disk, "commitlog")
    with pytest.RaisesGroup(StoreCorrupt, allow_unwrapped=True):
        await live(disk, SYNC, nothing)
    disk.restart()
    assert before == files(disk, "commitlog")
    kept = SentJournal(journal.sent[:-3])
    recovered = await live(
        disk, SYNC, partial(check_acknowledged, journal=kept), accept_damage=True
    )
    assert recovered.truncated_to == end
    assert "ACCEPTED DAMAGE" in recovered.plan
    disk.restart()
    async with running(disk, SYNC) as store:
        await check_acknowledged(store, kept)
        assert (store.recovered.truncated_to, "DAMAGE" in store.recovered.plan) == (end, False)
        assert store.integrity.report().lost_count == 3


async def test_zeroed_tail_below_the_marks_is_a_loss_that_keeps_its_offsets(disk: SimDisk) -> None:
    journal = await filled(disk, stop=False)
    zero_tail(disk, journal.sent[-3].at.physical_offset)
    reboot(disk, power=False)
    async with running(disk, SYNC) as store:
        await check_acknowledged(store, SentJournal(journal.sent[:-3]))
        assert store.integrity.report().lost_count == 3
        assert store.log.max_offset == journal.sent[-1].at.next_physical_offset
        assert store.appender.append(draft("a" * 32)).queue_offset == 30


@pytest.mark.parametrize("victim", [0, 1, -1])
async def test_a_missing_segment_is_corrupt(disk: SimDisk, victim: int) -> None:
    """A segment that had been on disk and is gone stops the start, wherever it was."""
    await filled(disk, 100, stop=False)
    names = [
        name for name in disk.list("commitlog") if disk.read(f"commitlog/{name}")[4:8] != bytes(4)
    ]
    assert len(names) == 4
    disk.unlink(f"commitlog/{names[victim]}")
    if victim == 0:  # as retention would have done: the log begins later, and that is all
        await live(disk, SYNC, nothing)
        return
    with pytest.RaisesGroup(StoreCorrupt, allow_unwrapped=True):
        await live(disk, SYNC, nothing)


# -- marks and other makers -----------------------------------------------------------------------


async def test_marks_follow_the_durable_state(disk: SimDisk) -> None:
    """After a checkpoint the marks name the end of all files, Apache's file the newest times."""
    journal = await filled(disk, stop=False)
    marks, checkpoint, last = load_watermarks(disk), load_checkpoint(disk), journal.sent[-1].at
    assert marks is not None
    assert marks.anchor is not None
    end = last.next_physical_offset
    assert (marks.log_flushed, marks.queues_durable, marks.indexed_durable) == (end, end, end)
    assert marks.anchor.physical_offset == last.physical_offset
    stored_ms = last.store_timestamp_ms
    assert checkpoint == Checkpoint(stored_ms, stored_ms, stored_ms)
    recovered = await live(disk, SYNC, checks(journal), stop=True)
    assert (recovered.scanned_from, recovered.records) == (end, 0)
    assert load_checkpoint(disk) == Checkpoint(stored_ms, stored_ms, stored_ms)


async def test_an_idle_store_does_not_write(disk: SimDisk) -> None:
    """Without messages no checkpoint, no fsync, no file is written."""
    async with running(disk, TINY) as store:
        store.appender.append(draft("a" * 32))
        await trio.sleep(4)
        operations = disk.faults.operations
        await trio.sleep(120)
        assert disk.faults.operations == operations


@pytest.mark.medium
@pytest.mark.parametrize("lost", ["marks", "queues and index", "all of it"])
@pytest.mark.parametrize("stop", [True, False])
async def test_derived_files_come_back_byte_for_byte(lost: str, stop: bool) -> None:
    """Consume queues and index can be deleted, and our own small files too."""
    disk, journal = SimDisk(random.Random(1)), SentJournal()
    await live(disk, SYNC, sending(5, journal), stop=True)
    disk.restart()
    queues, index = files(disk, "consumequeue"), files(disk, "index")
    assert len(queues) > 8
    if not stop:
        await live(disk, SYNC, nothing)
        disk.restart()
    if lost != "queues and index":
        for path in files(disk, "broker_trio"):
            disk.unlink(path)
    if lost != "marks":
        for path in [*queues, *index]:
            disk.unlink(path)
    await live(disk, SYNC, checks(journal), stop=True)
    assert files(disk, "consumequeue") == queues
    assert list(files(disk, "index").values()) == list(index.values())


class Apache:
    """Writes records as another broker would: the log alone, no file of ours."""

    def __init__(self, disk: SimDisk) -> None:
        self.disk = disk
        self.journal = SentJournal()
        self.offsets: dict[int, int] = {}

    def write(self, at: int, count: int, begin_ms: int) -> int:
        """Append records one second apart from `at` on, in the segment that holds it."""
        base = at // 4096 * 4096
        file = self.disk.open(f"commitlog/{base:020d}", create=True)
        if not file.size():
            file.truncate(4096)
        for n in range(count):
            name = f"a{at:031d}"
            one = draft(name, queue_id=n % 2)
            offset = self.offsets.get(n % 2, 0)
            self.offsets[n % 2] = offset + 1
            parts = record_parts(
                one.topic, one.queue_id, offset, at, one.flag, 0, one.born_timestamp_ms, HOST,
                begin_ms + n * 1000, HOST, 0, 0, one.body, one.properties,
            )  # fmt: skip
            record = b"".join(parts)
            file.write_at(at - base, record)
            appended = Appended(at, offset, len(record), 0, at + len(record))
            self.journal.add(name, one, appended)(True)
            at += len(record)
        return at


@pytest.mark.parametrize("abort", [True, False])
@pytest.mark.parametrize("checkpoint", [True, False])
async def test_a_store_of_apaches_opens(disk: SimDisk, abort: bool, checkpoint: bool) -> None:
    """A log without any file of ours is scanned by the checkpoint, or whole, and served."""
    apache = Apache(disk)
    end = apache.write(0, 20, 1_600_000_000_000)
    if checkpoint:
        newest_ms = 1_600_000_000_000 + 19_000
        await disk.replace("checkpoint", encode_checkpoint(Checkpoint(newest_ms, newest_ms, 0)))
    if abort:
        await disk.replace("abort", b"4711")
    recovered = await live(disk, SYNC, checks(apache.journal), stop=True)
    assert (recovered.truncated_to, recovered.records) == (end, 20)
    disk.restart()
    recovered = await live(disk, SYNC, checks(apache.journal))
    assert (recovered.clean, recovered.records) == (True, 0)


async def test_a_store_that_apache_went_on_with(disk: SimDisk) -> None:
    """Our marks are older than the log: what another broker appended since is found and queued."""
    journal = await filled(disk, 11)
    apache = Apache(disk)
    apache.offsets = {0: 6, 1: 5}
    later_ms = 1_700_000_100_000
    end = apache.write(journal.sent[-1].at.next_physical_offset, 6, later_ms)
    await disk.replace("checkpoint", encode_checkpoint(Checkpoint(later_ms, later_ms, 0)))
    journal.sent += apache.journal.sent
    recovered = await live(disk, SYNC, checks(journal), stop=True)
    assert (recovered.clean, recovered.truncated_to) == (True, end)
    assert recovered.records == 7  # and the last one that the index has, to find where it ends


async def test_a_log_that_apache_cut_and_grew_again(disk: SimDisk) -> None:
    """Where the record that our marks name is gone the marks are void: the log is what counts."""
    journal = await filled(disk, 11)
    cut = journal.sent[4].at.physical_offset
    file = disk.open(FIRST)
    file.truncate(cut)
    file.truncate(4096)
    apache = Apache(disk)
    apache.offsets = {0: 2, 1: 2}
    later_ms = 1_700_000_100_000
    end = apache.write(cut, 12, later_ms)
    await disk.replace("checkpoint", encode_checkpoint(Checkpoint(later_ms, later_ms, 0)))
    await disk.replace("abort", b"4711")
    kept = SentJournal(journal.sent[:4] + apache.journal.sent)
    recovered = await live(disk, SYNC, checks(kept), stop=True)
    assert (recovered.truncated_to, recovered.scanned_from) == (end, 0)


async def test_recovery_reports_its_progress(disk: SimDisk) -> None:
    """While a long log is scanned the progress moves, and appends are refused."""
    config = msgspec.structs.replace(
        SYNC, commit_log_segment_bytes=8 << 20, message_size_max=1 << 20
    )
    async with running(disk, config) as store:
        for n in range(12):
            store.appender.append(draft(f"m{n:031d}", body=bytes(300_000)))
            store.write_out()
            await store.wait_flushed(store.log.max_offset)
    disk.restart()
    disk.unlink(WATERMARKS_PATH)
    seen: set[tuple[str, int]] = set()
    store = new_store(disk, config)

    async def watch() -> None:
        while True:
            seen.add((store.progress.phase, store.progress.bytes_done))
            await trio.sleep(0.000_1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        await nursery.start(store.run)
        nursery.cancel_scope.cancel()
    assert len({done for phase, done in seen if phase == "scanning"}) >= 3
    assert {"checking", "writing the tail again", "syncing"} <= {phase for phase, _ in seen}
    assert ("syncing", store.log.max_offset) in seen


async def test_many_queues_are_flushed_less_often(
    disk: SimDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("broker_trio.store.recovery.durability.FILES_A_ROUND", 1)
    monkeypatch.setattr("broker_trio.store.recovery.durability.BUSY_SEGMENTS", 1)
    round_s = ASYNC.queue_flush_interval_ms / 1_000
    async with running(disk, ASYNC) as store:
        await trio.sleep(1)
        for n in range(8):
            store.appender.append(draft(f"m{n:031d}", queue_id=n))
        store.write_out()
        await trio.sleep(7 * round_s)
        assert store.queues.durable_offset == 0
        await trio.sleep(3 * round_s + 1)
        assert store.queues.durable_offset == store.log.max_offset


async def test_much_log_is_not_left_waiting_for_a_flush_of_few_queues(
    disk: SimDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("broker_trio.store.recovery.durability.FILES_A_ROUND", 1)
    async with running(disk, ASYNC) as store:
        for n in range(8):
            store.appender.append(draft(f"m{n:031d}", queue_id=n))
        store.write_out()
        await trio.sleep(3 * ASYNC.queue_flush_interval_ms / 1_000)
        assert store.queues.durable_offset == store.log.max_offset


async def begin_flush_of_queues(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """Return once a regular flush of 40 queues has written their units."""
    monkeypatch.setattr("broker_trio.store.recovery.durability.BUSY_SEGMENTS", 100)
    monkeypatch.setattr("broker_trio.store.recovery.durability.PAUSE_S", 0.1)
    for n in range(40):
        store.appender.append(draft(f"m{n:031d}", queue_id=n))
    store.write_out()
    await until(lambda: not store.queues.buffered_count)


async def test_regular_flush_pauses_between_its_fsyncs(
    disk: SimDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(disk, ASYNC) as store:
        await begin_flush_of_queues(store, monkeypatch)
        await trio.sleep(3.5)
        assert store.queues.durable_offset == 0
        await trio.sleep(8)
        assert store.queues.durable_offset == store.log.max_offset


@pytest.mark.parametrize(
    "wait", [Store.stop, lambda store: store.queues.delete_topic("T")], ids=["stop", "deletion"]
)
async def test_flush_stops_pausing_when_another_task_waits_for_it(
    disk: SimDisk, monkeypatch: pytest.MonkeyPatch, wait: Callable[[Store], Awaitable[None]]
) -> None:
    async with running(disk, ASYNC) as store:
        await begin_flush_of_queues(store, monkeypatch)
        with trio.fail_after(2):
            await wait(store)
        assert store.queues.durable_offset == store.log.max_offset
