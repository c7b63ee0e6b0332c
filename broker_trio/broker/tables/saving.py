"""Saves the changes of tables that someone waits for, on a master and on its slave alike.

For example, the response to a new topic or to an offset reset waits until the table is on disk. A
*spare file* is space that was allocated in advance, so that this works on a full disk too.
"""

from collections.abc import Sequence
from typing import final

import trio

from broker_trio.broker.tables.spare_files import TABLE_SPARE_PATHS, allocate_spares
from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.model.errors import NO_SPACE
from broker_trio.runtime.seams import Disk
from broker_trio.store.store import Store


@final
class ChangeSaver:
    """Waits until changed tables are on disk, and uses spare files if the disk is full.

    The background task `Persister` has usually begun these writes, but never uses a spare file.
    """

    def __init__(self, disk: Disk, store: Store, files: Sequence[MetadataFile]) -> None:
        self._disk = disk
        self._store = store
        self._files = files
        self._using_spare = trio.Lock()

    async def save(self, log_end: int) -> None:
        """Return once the changes so far are on disk, and the log is as durable as a send's.

        Raises `OSError` if the disk is full and no spare file is left, and `StoreFailed`.
        """
        store = self._store
        if store.own_end < log_end:  # The log is not yet written, or with SYNC_FLUSH not fsynced.
            store.write_out()
            if store.is_sync:
                await store.wait_flushed(log_end)
        for file in self._files:
            if file.has_urgent_change:
                await self._save_file(file)
        try:
            # A topic's deletion leaves no record in the log, and is saved with the consume queues.
            if store.queues.has_unsaved_deletion:
                await store.queues.flush()
        except OSError as error:
            if error.errno in NO_SPACE:
                raise
            raise store.log.fail(error) from error
        self.reserve_space()

    async def _save_file(self, file: MetadataFile) -> None:
        try:
            await file.persist_if_dirty()
        except OSError:  # raised only for a full disk
            async with self._using_spare:
                await file.persist_if_dirty(uses_spare=True)

    def reserve_space(self) -> None:
        """Keep spare files in which the largest table could double. Raises `StoreFailed`."""
        if self._using_spare.locked():
            return
        disk = self._disk
        try:
            sizes = [disk.stat(file.path).size for file in self._files if disk.exists(file.path)]
            allocate_spares(disk, 2 * max(sizes, default=0), TABLE_SPARE_PATHS)
        except OSError as error:
            raise self._store.log.fail(error) from error
