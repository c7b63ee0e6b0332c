"""Copies a running store in the order that makes the copy consistent.

    offsets ─▶ the log's confirmed end ─▶ topics and groups ─▶ (the backup's time) ─▶ the log
            ─▶ is the epoch still the same? ─▶ the manifest

With this order no group's offset is ahead of the copied log, each message has its topic, and
nothing is newer than the backup's time. The *confirmed end* is the offset up to which the log is on
this replica's disk and confirmed by the pair's master. A new epoch means that a failover may have
truncated the log during the copy.

Backups to a directory and to a bucket both call `take_backup`, each with its `BackupDestination`.
"""

import hashlib
import json
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from broker_trio.broker.tables.catalogue import TableBackup
from broker_trio.ops.backup.live_store import read_tables, require_own_store
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import now_ms
from broker_trio.runtime.seams import Disk

FORMAT: Final = 1


class ConfirmedEnd(NamedTuple):
    """How far a replica's log is confirmed and on disk. A single broker has no id and no epoch."""

    end: int
    store_id: str = ""
    epoch: Any = ""
    status: Any = None  # saved as about/pair.json, for people to read


class BackupSource(NamedTuple):
    """The replica that is backed up. `settings` is the path of its configuration file."""

    cluster: str
    broker: str
    replica: str
    disk: Disk
    settings: Path | None
    ask_end: Callable[[], ConfirmedEnd]
    wall_ms: Callable[[], int] = now_ms


class BackupDestination(Protocol):
    def copy_log(self, confirmed: ConfirmedEnd) -> dict[str, Any]:
        """Copy what is new. Return the manifest's `begin`, `end`, `segment_bytes` and `files`."""
        ...

    def finish(self, manifest: dict[str, Any], contents: Mapping[str, bytes], time_ms: int) -> None:
        """Write the other files, and then the manifest, without which there is no backup."""
        ...


def describe_source(source: BackupSource, confirmed: ConfirmedEnd, time_ms: int) -> dict[str, Any]:
    return {
        "format": FORMAT,
        "cluster": source.cluster,
        "broker": source.broker,
        "replica": source.replica,
        "store_id": confirmed.store_id,
        "epoch": confirmed.epoch,
        "time": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time_ms // 1000)),
    }


def take_backup(
    source: BackupSource, destination: BackupDestination, more_files: Mapping[str, bytes]
) -> dict[str, Any]:
    """Copy the store to `destination`, and return the manifest. Raises `Failure`, `OSError`."""
    contents = {**more_files, **read_tables(source.disk, TableBackup.BEFORE_LOG_END)}
    before = source.ask_end()
    require_own_store(source.disk, before.store_id)
    contents.update(read_tables(source.disk, TableBackup.AFTER_LOG_END))
    time_ms = source.wall_ms()
    manifest = {**describe_source(source, before, time_ms), **destination.copy_log(before)}
    after = source.ask_end()
    if (after.store_id, after.epoch) != (before.store_id, before.epoch):
        raise Failure(
            f"{source.broker} changed from epoch {before.epoch} to {after.epoch} during the copy, "
            "so its log may have been truncated",
            "run it again; a shipper or a schedule does so by itself",
        )
    contents["about/pair.json"] = json.dumps(before.status or {}, indent=1).encode()
    if source.settings is not None and source.settings.exists():
        contents[f"about/{source.settings.name}"] = source.settings.read_bytes()
    for path, content in contents.items():
        digest = hashlib.sha256(content).hexdigest()
        manifest["files"].append({"path": path, "size": len(content), "sha256": digest})
    manifest["files"].sort(key=lambda file: file["path"])
    destination.finish(manifest, contents, time_ms)
    return manifest
