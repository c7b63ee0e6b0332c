"""Replaces a file even if the disk has no free block and no free inode.

An operator has two remedies for a full disk that themselves need a write. A switchover makes the
other replica the master, and must save the new roles. An offset reset moves a group past its unread
messages, so that those may be deleted, and must save the consumer offsets.

So some spare files are allocated while there is room. On a full disk one of them is overwritten and
renamed. Deleting it to make room would not do, because whatever fills the disk could take that room
first. Each such save uses up one spare. Paths are relative to the store's directory, in which
`broker_trio/` has the files that Apache's broker lacks.
"""

from collections.abc import Sequence
from contextlib import closing
from typing import Final

from broker_trio.model.errors import NO_SPACE
from broker_trio.runtime.paths import parent_of
from broker_trio.runtime.seams import Disk

SPARE_PATHS: Final = tuple(f"broker_trio/spare-{number}" for number in range(8))
"""Spares for a replica's role and failover state.

A restart followed by a switchover takes five saves in all. Pausing automatic failover and resuming
it take two more.
"""
TABLE_SPARE_PATHS: Final = tuple(f"broker_trio/spare-table-{number}" for number in range(3))
"""Spares that table_file.py and saving.py use. One change can touch topics, groups and offsets."""
# A spare exceeds the current content by at least this, since the content may grow before its use.
GROWTH_BYTES: Final = 1_024


async def replace_on_any_disk(disk: Disk, path: str, content: bytes) -> None:
    """Replace a replica's state file durably. Raises `OSError`, also if no spare file is left."""
    try:
        await disk.replace(path, content)
    except OSError as error:
        if error.errno not in NO_SPACE or not await replace_by_spare(
            disk, path, content, SPARE_PATHS
        ):
            raise
    allocate_spares(disk, len(content), SPARE_PATHS)


async def replace_by_spare(disk: Disk, path: str, content: bytes, paths: Sequence[str]) -> bool:
    """Replace a file by overwriting and renaming a spare. Return False if none is large enough.

    Calls must not overlap. Raises `OSError`.
    """
    spares = [one for one in paths if _has_size(disk, one, len(content))]
    if not spares:
        return False
    with closing(disk.open(spares[0])) as file:
        file.write_at(0, content)
        file.truncate(len(content))
        await file.flush()
    disk.rename(spares[0], path)
    # Sync both directories. Otherwise a crash could leave the file under its new name and the
    # spare's name too, and the next use of that spare would overwrite it.
    for directory in dict.fromkeys(map(parent_of, (path, spares[0]))):
        await disk.sync_directory(directory)
    return True


def _has_size(disk: Disk, path: str, size: int) -> bool:
    return disk.exists(path) and disk.stat(path).size >= size


def allocate_spares(disk: Disk, content_bytes: int, paths: Sequence[str]) -> None:
    """Allocate the missing spare files while there is room. The next save tries the rest again."""
    try:
        for path in paths:
            if not _has_size(disk, path, content_bytes + GROWTH_BYTES):
                with closing(disk.open(path, create=True)) as file:
                    file.reserve(0, content_bytes + 2 * GROWTH_BYTES)
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
