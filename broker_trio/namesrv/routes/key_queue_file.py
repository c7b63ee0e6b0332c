"""Saves the key queues of all topics, so that a restarted nameserver knows of absent brokers.

Only a drain waits for the file. A nameserver that lacks the last change learns a broker's queues
when that registers. Until then our senders get them from the other nameservers. One that lacks the
whole file copies it from them (key_queue_copy.py).
"""

from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.namesrv.routes.key_queues import SavedKeyQueues
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.runtime.seams import Disk

log = structlog.get_logger("namesrv")

FILE: Final = "keyQueues.json"
SAVE_S: Final = 1.0


@final
class KeyQueueFile:
    """Loads and saves the `key_queues`, `last_addresses` and `drained` of a route table."""

    def __init__(self, disk: Disk, table: RouteTable) -> None:
        self.awaits_copy = False  # saved too, so that a restart does not end the wait
        self._disk = disk
        self._table = table
        self._saved = SavedKeyQueues()
        self._saved_revision: tuple[object, ...] = (0, 0, 0, [], False)
        self._is_failing = False
        self._saving = trio.Lock()

    def load(self, *, is_new: bool) -> None:
        """Read the file, if there is one. A damaged one does not stop the nameserver.

        `is_new` says that this is the cluster's first start, so there is nothing to copy.
        """
        if not self._disk.exists(FILE):
            self.awaits_copy = not is_new
            return
        try:
            self._saved = msgspec.json.decode(self._disk.read(FILE), type=SavedKeyQueues)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError, OSError) as error:
            log.warning("key_queues.not_loaded", path=FILE, problem=str(error))
            self.awaits_copy = True
        else:
            self.awaits_copy = self._saved.awaits_copy
            self._table.key_queues.restore(self._saved)
            self._table.last_addresses.restore(self._saved.addresses)
            self._table.drained = dict.fromkeys(self._saved.drained)

    async def run(self) -> None:
        """Save changes until cancelled."""
        while True:
            await trio.sleep(SAVE_S)
            await self.save()

    async def save(self) -> bool:
        """Write the file if it is outdated, and return whether it is up to date now."""
        async with self._saving:
            await self._write()
            return not self._is_failing

    async def build(self) -> SavedKeyQueues:
        """Return what the file should hold now."""
        key_queues = self._table.key_queues
        awaits_copy = self.awaits_copy  # Read first: a copy may arrive during the loop.
        kept = {}
        for name in key_queues.list_brokers():
            kept[name] = key_queues.count_at(name)
            await trio.lowlevel.checkpoint()  # A broker may have thousands of topics.
        return msgspec.structs.replace(
            key_queues.build_saved(kept),
            addresses=dict(self._table.last_addresses.table),
            drained=list(self._table.drained),
            awaits_copy=awaits_copy,
        )

    async def _write(self) -> None:
        table = self._table
        revision = (
            table.topics.revision,
            table.key_queues.revision,
            table.last_addresses.revision,
            list(table.drained),
            self.awaits_copy,
        )
        if revision == self._saved_revision:
            return
        saved = await self.build()
        try:
            if saved != self._saved:
                await self._disk.replace(FILE, msgspec.json.encode(saved))
        except OSError as error:
            if not self._is_failing:
                log.warning("key_queues.not_saved", path=FILE, problem=str(error))
            self._is_failing = True
            return
        self._is_failing = False
        self._saved = saved
        self._saved_revision = revision
