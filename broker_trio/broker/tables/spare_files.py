"""Replaces a file even if the disk has no free block and no free inode.

Two ways out of a full disk need a write: a switchover saves the pair's new epoch, and an offset
reset saves the consumer offsets. So some spare files are allocated while there is room. On a full
disk one of them is overwritten and renamed. Deleting it to make room would not do, because whatever
fills the disk could take that room first.
"""

from collections.abc import Sequence
from contextlib import closing
from typing import Final

from broker_trio.model.errors import NO_SPACE
from broker_trio.runtime.paths import parent_of
from broker_trio.runtime.seams import Disk

SPARE_PATHS: Final = tuple(f"broker_trio/spare-{number}" for number in range(8))
"""Spares for the pair's state: a restart and a switchover take five, a pause and its end two."""
TABLE_SPARE_PATHS: Final = tuple(f"broker_trio/spare-table-{number}" for number in range(3))
"""Spares for tables: one change can touch topics, groups and offsets."""
GROWTH_BYTES: Final = 1_024  # The content grows by less during these saves.


async def replace_on_any_disk(disk: Disk, path: str, content: bytes) -> None:
    """Replace a file of `broker_trio/` durably. Raises `OSError`, also if no spare file is left."""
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
    # With only one of the two names durable, the next use of the spare could overwrite the file.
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
