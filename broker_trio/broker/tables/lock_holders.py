"""Saves and replicates which orderly consumer holds which queue, for the next master.

A consumer goes on trusting its lock after the broker that granted it has gone. The table changes
when a lock gets or loses its holder, and not with a renewal. queue_locks.py keeps it up to date.
"""

from typing import Final, final

import msgspec

from broker_trio.broker.tables import catalogue
from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.model.route import MessageQueue
from broker_trio.runtime.seams import Disk
from broker_trio.store import snapshot


class LockHolder(msgspec.Struct, frozen=True, array_like=True):
    """One locked queue, under the names that its holder uses."""

    topic: str
    broker_name: str
    queue_id: int
    client_id: str

    @property
    def queue(self) -> MessageQueue:
        return MessageQueue(self.topic, self.broker_name, self.queue_id)


class SavedLockHolders(msgspec.Struct, frozen=True):
    by_group: dict[str, list[LockHolder]]


def _decode_holders(data: bytes) -> dict[str, list[LockHolder]]:
    return snapshot.decode_or_raise(data, SavedLockHolders).by_group


@final
class LockHolders:
    """The holders by group. Each change replaces `table`, so that replication notices it."""

    entry_type: Final = list[LockHolder]

    def __init__(self, disk: Disk) -> None:
        self.file = MetadataFile(disk, catalogue.LOCK_HOLDERS.path)
        self.table: dict[str, list[LockHolder]] = {}

    def load(self) -> None:
        """Read the file. If it is damaged, the broker still starts."""
        # With `log_is_empty`, `load` treats a damaged file as missing instead of raising.
        self.table = self.file.load(_decode_holders, self._encode, log_is_empty=True) or {}

    def _encode(self) -> bytes:
        return snapshot.encode(SavedLockHolders(self.table))

    def put(self, changed: dict[str, list[LockHolder]]) -> None:
        """Replace the holders of these groups."""
        table = self.table | changed
        self.adopt({group: holders for group, holders in table.items() if holders})

    def adopt(self, entries: dict[str, list[LockHolder]]) -> None:
        """Replace the whole table; on a slave, with the master's."""
        if entries != self.table:
            self.table = entries
            self.file.touch()
