"""Opens the index at a start: brings its files to a consistent state, and finds its log offset.

    journal fits the files             the journal's state: its slots are written once more
    fits, but files are missing        the files before the first missing one, less the last record
    Apache's broker wrote, clean stop  the files as they are
    Apache's broker wrote, unclean     all but the newest file, less the last record

The left column is what the start finds, and the right one what it keeps.

The last record is removed because a lost file may have begun with some of its keys. The log is
dispatched again from that record on, so that in the end the index has the same bytes as without the
loss.

First the files are deleted that a journal dropped, and those that no journal reached: they have no
header yet. Any other state raises `IndexDamagedError`, and is left to a rebuild (`repair.py`).
"""

from typing import final

import structlog

from broker_trio.model.errors import StoreCorrupt
from broker_trio.runtime.seams import Disk
from broker_trio.store import snapshot
from broker_trio.store.index.damage import DELETED, IndexDamagedError, RebuildCause, detect_damage
from broker_trio.store.index.file import INDEX_DIRECTORY, IndexFile, IndexHeader, file_size
from broker_trio.store.index.journal import (
    INDEX_JOURNAL_PATH,
    IndexJournal,
    first_missing,
    has_known_header,
    is_ours,
    is_whole,
    replay,
)
from broker_trio.store.open_files import OpenFiles

log = structlog.get_logger()


@final
class IndexStart:
    """Opens the index of one store: fills `files`, oldest first, the newest one ready for puts."""

    def __init__(
        self, disk: Disk, opened: OpenFiles, files: list[IndexFile], slots: int, items: int
    ) -> None:
        self._disk = disk
        self._open = opened
        self._files = files
        self._slots = slots
        self._items = items
        self._journal = IndexJournal()
        self.repaired: list[RebuildCause] = []  # damage that recovery's scan of the log repairs

    def check(self) -> None:
        """Raise `StoreCorrupt` if the length of a file does not fit the settings."""
        size_wanted = file_size(self._slots, self._items)
        for name in self._disk.list(INDEX_DIRECTORY):
            path = f"{INDEX_DIRECTORY}/{name}"
            size = self._disk.stat(path).size
            if not name.isdigit() or size > size_wanted:
                problem = f"an index file has {size_wanted} bytes; the index files may be deleted"
                raise StoreCorrupt(f"{self._disk.root}/{path}", size, problem)

    def load(self) -> None:
        """Find the files. Raises like `check`."""
        self.check()
        for name in self._disk.list(INDEX_DIRECTORY):
            self._files.append(IndexFile(self._open, name, self._slots, self._items))

    def recover(self, *, clean: bool, marks_hold: bool, log_begin: int) -> tuple[int, IndexJournal]:
        """Restore a state; returns its end in the log, and the journal that describes it.

        `clean`: the last stop was clean. `marks_hold`: no other broker wrote to this store since.
        Blocks; raises `OSError` and `IndexDamagedError`.
        """
        self._load_journal()
        self._load_headers()
        self._drop_unfinished()
        if marks_hold:
            self._compare_with_journal(log_begin)
        restored = self._restore(clean=clean, marks_hold=marks_hold)
        for file in self._files:
            file.check_ends()
        return restored

    def _load_journal(self) -> None:
        with detect_damage(INDEX_JOURNAL_PATH):
            journal = snapshot.load(self._disk, INDEX_JOURNAL_PATH, IndexJournal)
        if journal is not None:
            self._journal = journal

    def _load_headers(self) -> None:
        size_wanted = file_size(self._slots, self._items)
        for file in self._files:
            with detect_damage(file.path):
                if self._disk.stat(file.path).size < size_wanted:  # A crash can leave it short.
                    self._open.open_to_write(file.path).truncate(size_wanted)
            file.load_header()

    def _compare_with_journal(self, log_begin: int) -> None:
        """Raise for differences that neither a crash, retention nor Apache's broker explains."""
        known = self._journal.list_headers()
        # If there is no file, or the journal is missing or does not list some file, the two cannot
        # be compared. `_restore` handles those states.
        if not self._files or any(file.name not in known for file in self._files):
            return
        # If a file before the oldest one is gone while the log still has some of its records, it
        # was not retention that deleted it.
        for name, header in known.items():
            if name < self._files[0].name and header.end_physical >= log_begin:
                raise IndexDamagedError(f"{INDEX_DIRECTORY}/{name}", DELETED)
        for file in self._files:
            # A file with more items than the journal counts is not damaged: Apache's broker may
            # have run. It indexes the last record again, even if it appends nothing to the log.
            has_grown = file.header.item_count > known[file.name].item_count
            if not has_grown and not has_known_header(self._journal, file):
                raise IndexDamagedError(file.path, "the header is not the one that was written")

    def _restore(self, *, clean: bool, marks_hold: bool) -> tuple[int, IndexJournal]:
        """Handle the four cases of the module's table, in that order. Returns as `recover` does.

        Only in the first case is the journal still valid. The others return a blank one.
        """
        journal = self._journal
        files = self._files
        if (
            marks_hold
            and is_ours(journal, files, self._slots, self._items)
            and is_whole(journal, files)
        ):
            replay(journal, files)
            missing = first_missing(journal, files)
            if missing is None:
                if files:
                    files[-1].load_slots()
                return journal.physical_end, journal
            # Somebody has deleted a file that is not the oldest. The later ones must go too.
            log.warning("index.files_missing", first=missing)
            self.repaired.append(RebuildCause(f"{INDEX_DIRECTORY}/{missing}", DELETED))
            while files and files[-1].name > missing:
                self._drop_newest()
            begin = self._step_back()
        elif clean:  # The journal does not fit, but a clean stop has left the files consistent.
            begin = self._take_over()
        else:  # The journal does not fit, and a crash may have broken the newest file's chains.
            log.warning("index.journal_void", files=len(files))
            if files:
                self._drop_newest()
            begin = self._step_back()
        return begin, IndexJournal(physical_end=-1)

    def _drop_unfinished(self) -> None:
        if self._journal.dropped:  # even if they are gone: the next journal does not name them,
            self._open.touch_directory(INDEX_DIRECTORY)  # so their removal has to be durable
        for file in [file for file in self._files if file.name in self._journal.dropped]:
            self._files.remove(file)
            self._open.unlink(INDEX_DIRECTORY, file.path)
        while self._files and self._files[-1].header == IndexHeader():
            if self._files[-1].name in self._journal.headers:
                break
            self._drop_newest()

    def _drop_newest(self) -> None:
        self._open.unlink(INDEX_DIRECTORY, self._files.pop().path)

    def _take_over(self) -> int:
        """Continue the newest file as it is; returns an offset inside its last record."""
        if not self._files:
            return 0
        file = self._files[-1]
        file.load_slots()
        return file.header.end_physical + 1 if file.header.item_count > 1 else 0

    def _step_back(self) -> int:
        """Remove the last record from the index; returns its offset."""
        while self._files:
            file = self._files[-1]
            file.load_slots()
            end = file.header.end_physical
            if file.header.item_count > 1 and file.remove_from(end):
                return end
            self._drop_newest()
        return 0
