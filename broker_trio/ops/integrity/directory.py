"""Finds out whether a directory is a backup or a stopped store, and verifies it."""

import sys
from collections.abc import Callable
from pathlib import Path
from shlex import quote

import structlog

from broker_trio.model.errors import StoreCorrupt
from broker_trio.ops.backup.manifest import MANIFEST
from broker_trio.ops.errors import Failure, OutcomeUnknown, SafetyRefusal
from broker_trio.ops.integrity.backup import verify_backup
from broker_trio.ops.integrity.log_check import DirectoryResult, NoteRead
from broker_trio.ops.integrity.stopped import verify_store
from broker_trio.runtime.disk import RealDisk
from broker_trio.store.integrity.checks import ScrubPace
from broker_trio.store.log.commit_log import COMMIT_LOG_DIRECTORY
from broker_trio.store.recovery.watermarks import WATERMARKS_PATH


async def verify_directory(
    directory: Path, *, bytes_per_s: int, on_progress: Callable[[int, int], None]
) -> DirectoryResult:
    """Verify a backup or a stopped store, without changing it. Raises `Failure`.

    `on_progress` is called with the bytes done and their total.
    """
    if not structlog.is_configured():  # The store's warnings would go to stdout, into the JSON.
        structlog.configure(logger_factory=lambda *_: structlog.PrintLogger(sys.stderr))
    pace = ScrubPace(bytes_per_s)
    done_bytes = 0

    async def note_read(size: int, total_bytes: int) -> None:
        nonlocal done_bytes
        done_bytes += size
        on_progress(min(done_bytes, total_bytes), total_bytes)
        await pace.spend(size)

    try:
        return await _verify_by_kind(RealDisk(str(directory), read_only=True), note_read, pace)
    except OSError as error:
        raise OutcomeUnknown(
            f"cannot read {error.filename or directory}: {error.strerror}"
        ) from error
    except StoreCorrupt as error:
        raise Failure(str(error)) from error


async def _verify_by_kind(disk: RealDisk, note_read: NoteRead, pace: ScrubPace) -> DirectoryResult:
    """Verify a directory with a manifest as a backup, and any other as a store.

    A running broker holds the store's lock and changes its files. So a locked store is refused, and
    the result is discarded if the store is locked afterwards.
    """
    names = disk.list("")
    if MANIFEST in names:
        return await verify_backup(Path(disk.root), note_read, pace.bytes_per_s)
    if COMMIT_LOG_DIRECTORY not in names and not disk.exists(WATERMARKS_PATH):
        # The user may have named a broker's directory of `up`, which has the store in store/.
        below = f"broker-trio verify --dir {quote(disk.root + '/store')}"
        raise Failure(
            f"{disk.root} is neither a store nor a finished backup: it has no "
            f"{COMMIT_LOG_DIRECTORY}/ and no {MANIFEST}",
            below if "store" in names else "",
        )
    if disk.is_locked():
        raise SafetyRefusal(
            f"a broker runs on {disk.root}: let that broker verify its store", "broker-trio verify"
        )
    result = await verify_store(disk, note_read, pace)
    if disk.is_locked():
        raise OutcomeUnknown(f"a broker has started on {disk.root} meanwhile", "broker-trio verify")
    return result
