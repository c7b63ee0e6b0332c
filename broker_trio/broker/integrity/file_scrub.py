"""Writes a running broker's small files again from memory, if they are damaged or deleted.

`check` compares the contents of the small files as part of the store's *scrub*, its periodic search
for damage. `watch` runs all the time, and looks only for deleted files. The good content comes from
`RememberingDisk`, a wrapper of the disk that keeps what was last written to each such file. Each
repair is noted as a finding, which `broker-trio verify` shows.
"""

import errno
from contextlib import closing
from typing import Final, final

import structlog
import trio

from broker_trio.broker.integrity.inspection import PERMANENT_PATHS
from broker_trio.broker.integrity.remembering_disk import RememberedFile, RememberingDisk
from broker_trio.runtime.disk import LOCK_NAME
from broker_trio.store.integrity.checks import ScrubPace
from broker_trio.store.integrity.findings import Findings
from broker_trio.store.integrity.segment_files import DELETED
from broker_trio.store.integrity.service import WATCH_S
from broker_trio.wire.integrity import DamageFinding

SURPLUS_BYTES_MAX: Final = 64 << 10  # bytes that are read beyond a file's expected size

log = structlog.get_logger()


@final
class SmallFileScrub:
    """Compares the files on the device with the contents that `RememberingDisk` has in memory."""

    def __init__(self, disk: RememberingDisk, findings: Findings) -> None:
        self._disk = disk
        self._findings = findings
        self._has_warned = False

    async def check(self, pace: ScrubPace) -> None:
        """Read each file from the device. This is a `FileCheck`."""
        for path in sorted(self._disk.files):
            file = self._disk.files.get(path)
            if file is not None:
                await self._check_file(path, file)
                await pace.spend(file.size)
        self._restore_lock()

    async def _check_file(self, path: str, file: RememberedFile) -> None:
        try:
            with closing(self._disk.open(path)) as opened:
                data = await opened.read_device_at(0, file.size + SURPLUS_BYTES_MAX)
        except FileNotFoundError:
            await self._repair(path, file, DELETED)
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            await self._repair(path, file, "the device cannot read the file")
        else:
            if not file.matches(data):
                await self._repair(path, file, "the file differs from what was written", data)

    async def _repair(
        self, path: str, file: RememberedFile, problem: str, damaged: bytes = b""
    ) -> None:
        if await self._disk.rewrite(path, file):
            if not file.is_private:  # Other users may read the saved damaged bytes.
                self._findings.keep(path, 0, damaged)
            self._findings.note(
                DamageFinding(outcome="repaired", path=path, problem=problem, size=file.size)
            )

    async def watch(self) -> None:
        """Restore deleted files within seconds, since a crash would lose their last copy."""
        while True:
            await self.restore_deleted()
            await trio.sleep(WATCH_S)

    async def restore_deleted(self) -> None:
        """Write the missing files again, and note which files the next start must find."""
        state = self._findings.state
        existing = PERMANENT_PATHS.intersection(self._disk.files)
        state.small_files = sorted(existing.union(state.small_files))
        try:
            for path, file in sorted(self._disk.files.items()):
                if not self._disk.exists(path):
                    await self._repair(path, file, DELETED)
            self._restore_lock()
        except OSError as error:
            if not self._has_warned:
                log.warning("integrity.not_restored", path=error.filename, problem=error.strerror)
            self._has_warned = True
        else:
            self._has_warned = False

    def _restore_lock(self) -> None:
        """Recreate a deleted lock file, without which a second process could open the store."""
        if not self._disk.exists(LOCK_NAME):
            self._disk.lock()
            self._findings.note(DamageFinding(outcome="rebuilt", path=LOCK_NAME, problem=DELETED))
