"""Opens the index at a start: brings its files to a consistent state, and finds its log offset.

    journal fits the files             the journal's state: its slots are written once more
    fits, but files are missing        the files before the first missing one, less the last record
    Apache's broker wrote, clean stop  the files as they are
    Apache's broker wrote, unclean     all but the newest file, less the last record

The last record is removed because a lost file may have begun with some of its keys. The log is
dispatched again from that record on, so that in the end the index has the same bytes as without the
loss.

First the files are deleted that a journal dropped, and those that no journal reached: they have no
header yet.
"""

from typing import final

import structlog

from broker_trio.model.errors import StoreCorrupt
from broker_trio.runtime.seams import Disk
from broker_trio.store import snapshot
from broker_trio.store.index.file import INDEX_DIRECTORY, IndexFile, IndexHeader, file_size
from broker_trio.store.index.journal import (
    INDEX_JOURNAL_PATH,
    IndexJournal,
    first_missing,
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
        size_wanted = file_size(self._slots, self._items)
        for name in self._disk.list(INDEX_DIRECTORY):
            size = self._disk.stat(f"{INDEX_DIRECTORY}/{name}").size
            file = IndexFile(self._open, name, self._slots, self._items)
            if size < size_wanted:
                self._open.open_to_write(file.path).truncate(size_wanted)
            file.load_header()
            self._files.append(file)
        self._journal = (
            snapshot.load(self._disk, INDEX_JOURNAL_PATH, IndexJournal) or IndexJournal()
        )

    def recover(self, *, clean: bool, marks_hold: bool) -> tuple[int, IndexJournal]:
        """Restore a state; returns its end in the log, and the journal that describes it.

        Blocks; raises `OSError`.
        """
        journal = self._journal
        files = self._files
        self._drop_unfinished()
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
            log.warning("index.files_missing", first=missing)
            while files and files[-1].name > missing:
                self._drop_newest()
            begin = self._step_back()
        elif clean:
            begin = self._take_over()
        else:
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
