"""Adds a broker's next backup to a directory, and deletes its oldest scheduled backups.

A backup is *scheduled* if it was taken with `--keep N`, and no other backup is ever deleted.
Backups of a *rival cluster*, one with the same name that uses this directory, are left alone.
"""

import shutil
import time
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple, final
from urllib.parse import quote

import msgspec

from broker_trio.ops.backup.copying import BackupSource
from broker_trio.ops.backup.directory.listing import (
    DirectoryListing,
    UnreadableBackup,
    list_directory,
)
from broker_trio.ops.backup.directory.origins import FamilyRelations, read_origin, relate_families
from broker_trio.ops.backup.directory.source import CopiedReplica
from broker_trio.ops.backup.directory.writing import (
    CopyOptions,
    DirectoryCopy,
    find_base,
    is_named_after,
)
from broker_trio.ops.backup.reading import BackupEntry, Warn
from broker_trio.ops.backup.store_writer import lock_directory, sync

CHECKED_PIECES: Final = 32  # Reading the whole base in each run would take as long as a copy.


class TakenBackup(msgspec.Struct, frozen=True):
    directory: str
    begin: int
    end: int
    copied_bytes: int


class ScheduledBackups(NamedTuple):
    """A broker's scheduled backups, oldest first, and the unreadable ones that may be its own."""

    entries: list[BackupEntry]
    unreadable: list[UnreadableBackup]


@final
class BackupSeries:
    """One broker's backups in a directory. Its methods raise `Failure` and `OSError`."""

    def __init__(self, parent: Path, source: BackupSource, warn: Warn) -> None:
        self._parent = parent
        self._source = source
        self._warn = warn
        # Another cluster may write here at the same moment, with the same names of replicas.
        writer = quote(f"{source.cluster}/{source.replica}", safe="")
        self._unfinished = parent / f".unfinished-{writer}"

    def add(self, replica: CopiedReplica, keep: int | None) -> TakenBackup:
        """Take a backup. With `keep` it counts as scheduled, and older ones are pruned."""
        source = self._source
        self._parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        # The lock is in the store, because remote storage may not support any.
        with lock_directory(Path(source.disk.root, "config"), "another backup is being taken"):
            try:
                taken = self._take(replica, is_scheduled=keep is not None)
                if keep is not None:
                    self._prune(keep)
            finally:
                shutil.rmtree(self._unfinished, ignore_errors=True)
        return taken

    def _take(self, replica: CopiedReplica, *, is_scheduled: bool) -> TakenBackup:
        source = self._source
        began_s = source.wall_ms() // 1000
        base = find_base(self._parent, source.cluster, source.broker, self._warn, CHECKED_PIECES)
        options = CopyOptions(base, is_scheduled=is_scheduled)
        copy = DirectoryCopy(source, replica, self._unfinished, options, self._warn)
        manifest = copy.run()
        directory = next(path for path in map(self._name, count(began_s)) if not path.exists())
        self._unfinished.rename(directory)
        sync(self._parent)
        return TakenBackup(str(directory), manifest["begin"], manifest["end"], copy.copied_bytes)

    def _name(self, time_s: int) -> Path:
        stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time_s))
        return self._parent / f"{self._source.broker}-{stamp}"

    def list_scheduled(self) -> ScheduledBackups:
        if not self._parent.is_dir():
            return ScheduledBackups([], [])
        cluster = self._source.cluster
        broker = self._source.broker
        listing = list_directory(self._parent)
        foreign = {name for rival in self._relate(listing).rivals for name in rival.backups}
        named = [
            one
            for one in listing.entries
            if is_named_after(one.name, broker) and one.name not in foreign
        ]
        unreadable = [one for one in listing.unreadable if one.broker == broker]
        return ScheduledBackups(
            [one for one in named if one in listing.scheduled and one.cluster == cluster],
            [one for one in unreadable if one.scheduled_by in {"", cluster}],
        )

    def _relate(self, listing: DirectoryListing) -> FamilyRelations:
        source = self._source
        families = listing.list_families(source.cluster, source.broker)
        return relate_families(families, read_origin(source.disk), source.wall_ms())

    def _prune(self, keep: int) -> None:
        """Delete the scheduled backups that are older than the newest `keep` readable ones."""
        entries, unreadable = self.list_scheduled()
        if len(entries) < keep:
            return
        # Keep the last backup of each earlier set of stores. It may belong to another cluster with
        # the same name, which only that cluster's next backup would reveal.
        spared = {one.backups[-1] for one in self._relate(list_directory(self._parent)).earlier}
        expired = [Path(entry.name) for entry in entries[:-keep] if entry.name not in spared]
        for bad in unreadable:
            if not bad.scheduled_by:
                self._warn(f"{bad.directory} may not be of this schedule: delete it by hand")
            elif bad.time_ms < entries[-keep].time_ms:
                expired.append(bad.directory)
        for directory in expired:
            # The rename comes first, so that an interruption leaves no backup with missing files.
            directory.rename(self._unfinished)
            shutil.rmtree(self._unfinished)
