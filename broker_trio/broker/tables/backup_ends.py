"""Remembers how far each kind of backup has copied the commit log, as the backups report it.

The kinds are backups to a directory and backups to a bucket.

Only an operator's request to free space respects these offsets. Retention ignores them, so a
stalled backup cannot fill the disk. The table is not replicated: each replica keeps the reports
that it received.
"""

from typing import Final, final

import msgspec

from broker_trio.broker.tables import catalogue
from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store import snapshot

PATH: Final = catalogue.BACKUP_ENDS.path
PERSIST_S: Final = 600.0  # A crash leaves an older offset, which only keeps more of the log.
SWITCHED_OFF_MS: Final = 35 * 86_400_000  # Even a monthly backup has reported by then.


class BackupEnd(msgspec.Struct, frozen=True):
    end: int
    reported_ms: int
    taken_ms: int = 0  # as in `BackupProgress`


class SavedBackupEnds(msgspec.Struct, frozen=True):
    by_kind: dict[str, BackupEnd]


def _decode_ends(data: bytes) -> dict[str, BackupEnd]:
    return snapshot.decode_or_raise(data, SavedBackupEnds).by_kind


@final
class BackupEnds:
    """The last report of each kind of backup. A broker without backups has no file."""

    def __init__(self, disk: Disk, clock: Clock) -> None:
        self.file = MetadataFile(disk, PATH, interval_s=PERSIST_S)
        self._clock = clock
        self._by_kind: dict[str, BackupEnd] = {}

    def load(self) -> None:
        """Read the file. If it is damaged, the broker still starts."""
        # With `log_is_empty`, `load` treats a damaged file as missing instead of raising.
        self._by_kind = self.file.load(_decode_ends, self._encode, log_is_empty=True) or {}

    def _encode(self) -> bytes:
        return snapshot.encode(SavedBackupEnds(self._by_kind))

    def note(self, kind: str, end: int, taken_ms: int = 0) -> None:
        is_first = kind not in self.list_current()
        self._by_kind[kind] = BackupEnd(end, self._clock.wall_ms(), taken_ms)
        if is_first:
            self.file.touch_urgently()
        else:
            self.file.touch()

    def list_times(self) -> dict[str, int]:
        """Return the time of each kind's newest backup, or 0 if that is unknown.

        A shipper that has not completed any backup reports an end of 0, and is left out.
        """
        return {
            kind: one.taken_ms for kind, one in self._by_kind.items() if one.end or one.taken_ms
        }

    def list_current(self) -> dict[str, BackupEnd]:
        """Return the reports by kind, without those of backups that seem to be switched off."""
        since_ms = self._clock.wall_ms() - SWITCHED_OFF_MS
        return {kind: one for kind, one in self._by_kind.items() if one.reported_ms > since_ms}
