"""Encodes the journal that lets the key index survive a crash: `broker_trio/index.cbor`.

`Index.flush` writes the journal, and a start replays it.

A put changes a slot in place, anywhere in 20 MB. If these writes reached the disk in any order, a
power loss would break the chains of buckets; Apache's broker then deletes its newest file, with the
keys of days. So slots are written only after a journal with them is durable:

    flush   1  fsync the index files         items put since the last flush, slots of the last one
            2  replace the journal, durably  headers, changed slots, and the log offset of the state
            3  write and fsync its headers
            4  write its slots               to the page cache; the next fsync covers them

After a crash the files have slots of some journals, none newer than the one on disk. Writing the
slots of that one again restores the exact state of its `physical_end`; items that it does not count
are cut off, and the log is dispatched again from there.

Headers are written before slots for Apache's broker, which does not read the journal. After a crash
it keeps the files whose headers end no later than its `checkpoint` says, and deletes the others. A
file with half of its new slots always has a header that is newer than the checkpoint, because the
checkpoint is written after the slots are on disk (`durability.py`).

A journal is void if Apache's broker wrote to the store since. Then the header of some file has
bytes that are neither those from before the journal nor the journal's own (a power loss in step 3
may leave a mixture of these two). Missing files in the middle were deleted by hand, the oldest ones
have expired; `opening.py` handles both.

Nothing that the journal on disk refers to is destroyed before the next one is durable: items and
files that a cut removes stay in place until step 3.
"""

from collections.abc import Sequence
from typing import Final

import msgspec

from broker_trio.runtime.slices import Slices
from broker_trio.store.index.damage import RebuildCause
from broker_trio.store.index.file import HEADER, IndexFile, IndexHeader, decode_index_header
from broker_trio.store.index.slots import Changes, packed, unpacked

INDEX_JOURNAL_PATH: Final = "broker_trio/index.cbor"


class JournalFile(msgspec.Struct, frozen=True):
    """The header of one file, and its changed slots with their values (see `slots.packed`)."""

    name: str
    header: bytes
    slots: bytes
    values: bytes


class IndexJournal(msgspec.Struct, frozen=True, kw_only=True):
    """The state of the index when it had every record before `physical_end`.

    `headers`: by file name, oldest first, as they were before this flush; `files`: the changes;
    `dropped`: names of files to delete. With `rebuild`, the records from `physical_end` on are
    indexed while the broker serves.
    """

    physical_end: int = 0
    headers: dict[str, bytes] = {}
    files: list[JournalFile] = []
    dropped: list[str] = []
    rebuild: RebuildCause | None = None

    def list_headers(self) -> dict[str, IndexHeader]:
        """Return the header of each file after this flush."""
        headers = self.headers | {part.name: part.header for part in self.files}
        return {name: decode_index_header(data) for name, data in headers.items()}


def journal_file(name: str, header: IndexHeader, changes: Changes) -> Slices[JournalFile]:
    """A file's part of the journal."""
    return JournalFile(name, HEADER.pack(*header), *(yield from packed(changes)))


def is_whole(journal: IndexJournal, files: Sequence[IndexFile]) -> bool:
    """Whether the files have the items that the journal counts, by the last item. Blocks."""
    by_name = {file.name: file for file in files}
    return all(
        by_name[part.name].ends_with(IndexHeader._make(HEADER.unpack(part.header)))
        for part in journal.files
        if part.name in by_name
    )


def is_ours(journal: IndexJournal, files: Sequence[IndexFile], slots: int, items: int) -> bool:
    """Whether no other broker wrote to these files since the journal."""
    if not all(_fits(part, slots, items) for part in journal.files):
        return False
    return all(has_known_header(journal, file) for file in files)


def has_known_header(journal: IndexJournal, file: IndexFile) -> bool:
    """Whether each byte of the file's header is that from before the journal, or the journal's."""
    old = journal.headers.get(file.name, b"")
    new = next((part.header for part in journal.files if part.name == file.name), old)
    found = HEADER.pack(*file.applied)
    return len(old) == len(found) and all(
        byte in pair for byte, pair in zip(found, zip(old, new, strict=True), strict=True)
    )


def first_missing(journal: IndexJournal, files: Sequence[IndexFile]) -> str | None:
    """The oldest missing file; None if all files of the journal exist or have expired."""
    there = {file.name for file in files}
    oldest = files[0].name if files else ""
    return next(
        (name for name in sorted(journal.headers) if name > oldest and name not in there), None
    )


def replay(journal: IndexJournal, files: Sequence[IndexFile]) -> None:
    """Bring the files to the journal's state. Blocks; raises `OSError`."""
    by_name = {file.name: file for file in files}
    for part in journal.files:
        file = by_name.get(part.name)
        if file is not None:
            file.header = IndexHeader._make(HEADER.unpack(part.header))
            file.load_slots()
            file.set_slots(unpacked(part.slots), unpacked(part.values))
            file.cut_items()


def _fits(part: JournalFile, slots: int, items: int) -> bool:
    if len(part.header) != HEADER.size or len(part.slots) != len(part.values):
        return False
    item_count = IndexHeader._make(HEADER.unpack(part.header)).item_count
    changed = unpacked(part.slots)
    in_range = not changed or 0 <= min(changed) <= max(changed) < slots
    return 1 <= item_count <= items and in_range
