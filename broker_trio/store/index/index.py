"""Maintains the key index of a store, after messages are acknowledged, and queries it.

    dispatched entries ─▶ pending rows (key hash, offset, time) ─▶ the newest file ─▶ journal
                          one for each key, packed in memory        page cache         durable

The store's dispatcher hands `put_all` an entry for each new record. Rows are made at once, while
their entries are in the CPU's cache, and no entry is kept.

When a file is full, the next key goes to a new file, even in the middle of a record. A file is
named by the local wall time of its first record, yyyyMMddHHmmssSSS, so that a rebuilt index has the
same names. If the clock went back, the name is that of the file before plus one.

Offsets:

* `indexed_offset`: the files, in the page cache, have the keys of every record before it;
* `durable_offset`: the same after a crash, thanks to the journal (`journal.py`).

Records below `indexed_offset` are skipped when they are dispatched again. (Apache's broker compares
with the offset of the last record, and indexes that one twice.)

Whoever meets damage calls `discard`, which drops all files. Until `repair.py` has read the log
again, dispatched records only move these two offsets, and no query is answered. A restored store
begins in that state.

Limits: up to `PENDING_MAX` rows wait for `run`, with more `put_all` writes them itself; `run`
flushes after `CHANGED_MAX` changed slots.
"""

import errno
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, final

import structlog
import trio

from broker_trio.model.errors import NO_SPACE
from broker_trio.runtime.seams import Disk
from broker_trio.runtime.slices import in_slices
from broker_trio.store import snapshot
from broker_trio.store.batches import PackedBatch
from broker_trio.store.config import StoreConfig
from broker_trio.store.entry import Entry
from broker_trio.store.index.damage import IndexDamagedError, RebuildCause
from broker_trio.store.index.file import HEADER, INDEX_DIRECTORY, IndexFile
from broker_trio.store.index.journal import INDEX_JOURNAL_PATH, IndexJournal, journal_file
from broker_trio.store.index.key_hash import topic_key_hash
from broker_trio.store.index.opening import IndexStart
from broker_trio.store.index.query import OFFSET_MAX, KeyOffsets, KeyQuery, find
from broker_trio.store.index.rows import ROW, ROW_BYTES, rows_of
from broker_trio.store.open_files import OpenFiles, Pause, no_pause

PENDING_MAX: Final = 8_192  # rows
LINGER_S: Final = 0.2  # wait for more rows: many keys cost little more than one
BATCH: Final = 4_096  # rows written before other tasks run
CHANGED_MAX: Final = 131_072  # slots; a journal of a megabyte
OPEN_INDEX_FILES_MAX: Final = 16
NO_SPACE_RETRY_S: Final = 1.0
REBUILD_WAIT_S: Final = 3.0
NO_INDEX: Final = RebuildCause(INDEX_DIRECTORY, "the store has no key index", is_damage=False)
YEAR_10000_MS: Final = 253_402_300_800_000 - 86_400_000

log = structlog.get_logger()


def file_name(store_timestamp_ms: int, previous: str) -> str:
    """The name of a file by the store time of its first record; always after `previous`."""
    stored_ms = min(max(store_timestamp_ms, 0), YEAR_10000_MS)
    local = datetime.fromtimestamp(stored_ms // 1000, UTC).astimezone()
    name = f"{local:%Y%m%d%H%M%S}{stored_ms % 1000:03d}"
    return name if name > previous else f"{int(previous) + 1:017d}"


@dataclass
class IndexRebuild:
    """A running rebuild. The index has the keys of the records before `position`."""

    cause: RebuildCause
    position: int = 0
    percent: int = 0  # the share of the log that lies before `position`
    # Queries wait only for a short rebuild, because they hold up the requests behind them.
    awaited_until: float = field(default_factory=lambda: trio.current_time() + REBUILD_WAIT_S)
    ended: trio.Event = field(default_factory=trio.Event)


@final
class Index:
    """All index files of a store."""

    def __init__(self, disk: Disk, config: StoreConfig) -> None:
        self._disk = disk
        self._slots = config.index_slots
        self._items = config.index_items
        self._query_max = config.query_count_max
        self._open = OpenFiles(disk, OPEN_INDEX_FILES_MAX)
        self._files: list[IndexFile] = []  # oldest first; puts go to the last one
        self._dropped: list[IndexFile] = []  # deleted after the next journal names them
        self._pending = bytearray()  # the rows that are in no file yet
        self._start = IndexStart(disk, self._open, self._files, self._slots, self._items)
        self._wanted = trio.Event()
        self._flushing = trio.Lock()
        self._journal = IndexJournal()
        self._accepted_offset = self.durable_offset = 0
        self.complete_ms = 0  # files that end at or before it are complete without the journal
        self.key_count = 0
        self.generation = 0  # Grows whenever items or files are removed.
        self.rebuild: IndexRebuild | None = None
        self.rebuild_wanted = trio.lowlevel.ParkingLot()
        self.repaired_at_start = self._start.repaired
        # Makes the next flush write the journal, even without a new record.
        self._is_journal_stale = False

    @property
    def files(self) -> list[IndexFile]:
        """The files, oldest first."""
        return list(self._files)

    @property
    def behind_count(self) -> int:
        """The number of keys that are dispatched and not indexed yet."""
        return len(self._pending) // ROW_BYTES

    @property
    def indexed_offset(self) -> int:
        if self._pending and self.rebuild is None:
            return int(ROW.unpack_from(self._pending)[1])
        return self._accepted_offset

    @property
    def file_count(self) -> int:
        return len(self._files)

    @property
    def changed_count(self) -> int:
        """The number of slots that the next flush writes."""
        return sum(file.changed_count for file in self._files)

    @property
    def is_flush_awaited(self) -> bool:
        """Whether another task waits for the running flush to end."""
        return self._flushing.statistics().tasks_waiting > 0

    @property
    def end_ms(self) -> int:
        """The store time of the newest indexed record, 0 without one."""
        return self._files[-1].header.end_ms if self._files else 0

    # -- putting ----------------------------------------------------------------------------------

    def put_all(self, entries: list[Entry]) -> None:
        """Add dispatched records, in log order; records that the index has already are skipped.

        Raises `OSError` if too many keys wait and cannot be indexed; they stay pending.
        """
        accepted = self._accepted_offset
        if entries and entries[0].physical_offset < accepted:
            entries = [entry for entry in entries if entry.physical_offset >= accepted]
        end = entries[-1].physical_offset + entries[-1].size if entries else accepted
        self._accept(rows_of(entries) if self.rebuild is None else b"", end)

    def put_batch(self, batch: PackedBatch) -> bool:
        """As `put_all`; or False, without any change, if the index has a part of the batch."""
        is_new = batch.head.physical_offset >= self._accepted_offset
        if is_new:
            self._accept(batch.rows, batch.end)
        return is_new

    def _accept(self, rows: bytes, physical_end: int) -> None:
        if self.rebuild is not None:
            self._accepted_offset = physical_end
            return
        pending = self._pending
        if not pending and physical_end > self._accepted_offset:
            self._wanted.set()
        pending += rows
        self._accepted_offset = physical_end
        while len(pending) > PENDING_MAX * ROW_BYTES:
            self._drain()

    def catch_up(self) -> None:
        """Index all pending keys. Raises `OSError`; the rest stays pending then."""
        while self._pending:
            self._drain()

    def _drain(self) -> None:
        """Move up to `BATCH` pending rows into the newest file, or into a new one."""
        pending = self._pending
        if not pending:
            return
        file = self._files[-1] if self._files else None
        if file is None or file.is_full:
            file = self._new_file(ROW.unpack_from(pending)[2])
        rows = bytes(pending[: min(BATCH, file.room) * ROW_BYTES])
        try:
            file.put(rows)
        except IndexDamagedError as damage:
            self.discard(damage.cause)
            return
        del pending[: len(rows)]
        self.key_count += len(rows) // ROW_BYTES

    def _new_file(self, stored_ms: int) -> IndexFile:
        # After a cut the dropped files exist until the next journal, and new records come earlier.
        previous = max((file.name for file in (*self._files[-1:], *self._dropped)), default="")
        name = file_name(stored_ms, previous)
        file = IndexFile(self._open, name, self._slots, self._items)
        file.create()
        self._files.append(file)
        return file

    async def run(self) -> None:
        """Index pending keys in small steps, until cancelled. Raises `OSError`."""
        while True:
            if not self._pending:
                self._wanted = trio.Event()
                await self._wanted.wait()
                await trio.sleep(LINGER_S)
            try:
                self._drain()
                if self.changed_count > CHANGED_MAX:
                    await self.flush()
            except OSError as error:
                if error.errno not in NO_SPACE:
                    raise
                await trio.sleep(NO_SPACE_RETRY_S)
            await trio.lowlevel.checkpoint()

    # -- flushing ---------------------------------------------------------------------------------

    async def flush(self, *, with_slots: bool = False, pause: Pause = no_pause) -> None:
        """Make the keys of all records so far durable. Raises `OSError`.

        `with_slots`: also fsync the slots, so that the files are complete without the journal, for
        Apache's broker (`complete_ms`). After a cancellation, or if there is no space for pending
        keys, the next flush begins again.
        """
        async with self._flushing:
            await self._flush_pending(pause)
            if with_slots:
                await self._open.flush_touched()
                self.complete_ms = max((file.applied.end_ms for file in self._files), default=0)

    @asynccontextmanager
    async def hold_flushes(self) -> AsyncIterator[None]:
        """Flush, and then keep the files' headers and slots as they are. Raises `OSError`."""
        async with self._flushing:
            await self._flush_pending(no_pause)
            yield

    async def _flush_pending(self, pause: Pause) -> None:
        for _ in range(self.behind_count // BATCH):
            self._drain()
            await trio.lowlevel.checkpoint()
        self.catch_up()
        moved = self.indexed_offset != self._journal.physical_end
        if moved or self.changed_count or self._dropped or self._is_journal_stale:
            try:
                await self._flush(pause)
            except IndexDamagedError as damage:
                self.discard(damage.cause)
                await self._flush(pause)

    async def _flush(self, pause: Pause) -> None:
        """Carry out the four steps of `journal.py`."""
        end = self.indexed_offset
        keys_end = end if self.rebuild is None else self.rebuild.position
        rebuild_cause = None if self.rebuild is None else self.rebuild.cause
        self._is_journal_stale = False
        dropped = list(self._dropped)
        headers = {file.name: HEADER.pack(*file.applied) for file in self._files}
        taken = [
            (file, file.header, file.take_changes()) for file in self._files if file.changed_count
        ]
        applied = False
        try:
            await self._open.flush_touched()
            parts = [
                await in_slices(journal_file(file.name, header, changes))
                for file, header, changes in taken
            ]
            await trio.lowlevel.checkpoint()
            self._journal = IndexJournal(
                physical_end=keys_end,
                headers=headers,
                files=parts,
                dropped=[file.name for file in dropped],
                rebuild=rebuild_cause,
            )
            await snapshot.save(self._disk, INDEX_JOURNAL_PATH, self._journal)
            for file in dropped:
                self._delete_file(file)
            del self._dropped[: len(dropped)]
            for file, header, _ in taken:
                file.announce(header)
            await self._open.flush_touched()
            for file, _, changes in taken:
                await file.apply(changes, pause)
            applied = True
        finally:
            if not applied:
                self._journal = IndexJournal(physical_end=-1)
                for file, _, changes in taken:
                    file.give_back(changes)
        self.durable_offset = end
        for file in self._files[:-1]:
            file.release()

    def _delete_file(self, file: IndexFile) -> None:
        # The file may be missing: that may be why the index is being rebuilt.
        with suppress(FileNotFoundError):
            self._open.unlink(INDEX_DIRECTORY, file.path)

    # -- rebuilding -------------------------------------------------------------------------------

    def discard(self, cause: RebuildCause) -> None:
        """Drop all files, and have them rebuilt from the log. The next flush makes it durable."""
        if self.rebuild is None:
            log.warning("index.rebuilding", path=cause.path, problem=cause.problem)
            self.rebuild = IndexRebuild(cause)
        elif cause.is_damage:
            self.rebuild.cause = cause
        self.rebuild.position = 0
        self.rebuild.percent = 0
        self._dropped += self._files
        self._files.clear()
        self._pending.clear()
        self.generation += 1
        self._is_journal_stale = True
        self.rebuild_wanted.unpark()

    def put_rebuilt(self, entries: list[Entry], physical_end: int) -> None:
        """Add the rebuild's next records. Raises `OSError`; their keys stay pending then."""
        assert self.rebuild is not None
        accepted = self._accepted_offset
        if physical_end > accepted:
            entries = [entry for entry in entries if entry.physical_offset < accepted]
        self._pending += rows_of(entries)
        self.rebuild.position = min(physical_end, accepted)
        self.catch_up()

    def end_rebuild(self) -> None:
        """Take the keys of dispatched records again, since the rebuild has caught up with them."""
        assert self.rebuild is not None
        self.rebuild.ended.set()
        self.rebuild = None
        self._is_journal_stale = True

    # -- starting ---------------------------------------------------------------------------------

    def check_files(self) -> None:
        """Raise `StoreCorrupt` as `load` would, and change nothing."""
        self._start.check()

    def load(self) -> None:
        """Find the files. Raises `StoreCorrupt`."""
        assert not self._files, "loaded twice"
        self._start.load()

    async def recover(
        self,
        durable: int,
        *,
        clean: bool = False,
        marks_hold: bool = True,
        log_begin: int = OFFSET_MAX,
    ) -> int:
        """Restore a consistent state; returns the physical offset to dispatch the log from.

        `durable` is the offset up to which the store's saved watermarks say that the index was on
        disk; the result may be less or more.
        `clean`: the last stop was clean. `marks_hold`: no other broker wrote to this store since.
        Files that end before `log_begin` may have expired. Blocks; raises `OSError`.
        """
        try:
            begin, self._journal = self._start.recover(
                clean=clean, marks_hold=marks_hold, log_begin=log_begin
            )
        except IndexDamagedError as damage:
            self.discard(damage.cause)
            begin = durable
        if self._journal.rebuild is not None:
            self.rebuild = IndexRebuild(self._journal.rebuild, position=begin)
            begin = max(begin, durable)
        self.durable_offset = self._accepted_offset = begin
        log.info("index.recovered", begin=begin, durable=durable, files=len(self._files))
        await self._drop_void_journal()
        return begin

    def postpone_if_missing(self, durable: int) -> int:
        """Leave an index without any file to a rebuild, for which the start does not wait.

        Returns the offset to dispatch the log from, instead of that of `recover`.
        """
        if not self._files and self.rebuild is None:
            self.discard(self.repaired_at_start.pop() if self.repaired_at_start else NO_INDEX)
            self.durable_offset = self._accepted_offset = durable
        return self._accepted_offset

    async def _drop_void_journal(self) -> None:
        """Delete a journal that does not fit the files.

        The directory is synced first. Only the journal shows which files were dropped, so none of
        them may come back after a power loss once it is gone.
        """
        if self._journal.physical_end < 0 and self._disk.exists(INDEX_JOURNAL_PATH):
            if self._disk.exists(INDEX_DIRECTORY):
                await self._disk.sync_directory(INDEX_DIRECTORY)
            self._disk.unlink(INDEX_JOURNAL_PATH)

    # -- removing ---------------------------------------------------------------------------------

    def truncate(self, physical_end: int) -> None:
        """Remove the keys of records from `physical_end` on, where the log was cut.

        The next `flush` makes it durable. Blocks; raises `OSError`.
        """
        self.catch_up()
        self.generation += 1
        try:
            self._remove_from(physical_end)
        except IndexDamagedError as damage:
            self.discard(damage.cause)
        if self.rebuild is not None:
            self.rebuild.position = min(self.rebuild.position, physical_end)
        self.durable_offset = min(self.durable_offset, physical_end)
        self._accepted_offset = min(self._accepted_offset, physical_end)

    def _remove_from(self, physical_end: int) -> None:
        while self._files and self._files[-1].header.end_physical >= physical_end:
            file = self._files[-1]
            if file.header.item_count > 1 and file.remove_from(physical_end):
                break
            self._dropped.append(self._files.pop())
            if self._files:
                self._files[-1].load_slots()

    async def delete_expired(self, min_physical: int) -> int:
        """Delete files whose records are all before `min_physical`, never the newest.

        Returns their number.
        """
        dropped = 0
        await trio.lowlevel.checkpoint()
        while len(self._files) > 1 and self._files[0].header.end_physical < min_physical:
            if self._files[0].changed_count:
                break  # the next journal needs it
            self._delete_file(self._files.pop(0))
            self.generation += 1
            self._is_journal_stale = True
            await self._disk.sync_directory(INDEX_DIRECTORY)  # or a crash could leave a gap
            dropped += 1
        return dropped

    async def close(self) -> None:
        """Flush with `with_slots`, and close the files. Raises `OSError`."""
        await self.flush(with_slots=True)
        self._open.close()

    # -- finding ----------------------------------------------------------------------------------

    async def query(
        self,
        topic: str,
        key: str,
        count_max: int,
        begin_ms: int,
        end_ms: int,
        *,
        below: int = OFFSET_MAX,
        steps_max: int | None = None,
    ) -> KeyOffsets:
        """Physical offsets of the newest `count_max` records that may carry the key, ascending.

        Some may have another key with the same hash. Times are store times, inclusive, with a
        precision of a second. `below`: only records before that offset, to continue a query.
        Raises `OSError`, and `BlockingIOError` while the index is being rebuilt.
        """
        key_hash = topic_key_hash(topic, key.encode("utf-8", "replace"))
        window = KeyQuery(min(count_max, self._query_max), begin_ms, end_ms, below, steps_max)
        await trio.lowlevel.checkpoint()
        while True:
            try:
                self.catch_up()
            except OSError as error:
                if error.errno not in NO_SPACE:
                    raise
            if self.rebuild is not None:
                await self._wait_for_rebuild(self.rebuild)
            elif (found := await self._find_unless_changed(key_hash, window)) is not None:
                return found

    async def _find_unless_changed(self, key_hash: int, window: KeyQuery) -> KeyOffsets | None:
        generation = self.generation
        try:
            found = await find(self._files, key_hash, window)
        except IndexDamagedError as damage:
            if generation == self.generation:
                self.discard(damage.cause)
            return None
        return found if generation == self.generation else None

    async def _wait_for_rebuild(self, rebuild: IndexRebuild) -> None:
        with trio.move_on_at(rebuild.awaited_until):
            await rebuild.ended.wait()
        if not rebuild.ended.is_set():
            raise BlockingIOError(
                errno.EAGAIN,
                f"the key index is incomplete: it is being built, and has {rebuild.percent} % "
                "of the commit log; try again later",
            )
