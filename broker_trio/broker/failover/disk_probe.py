"""Detects a hanging disk, by fsyncing a probe file whenever the commit log has no fsync.

Automatic failover reads `silent_s`, so that a master whose process responds but whose disk hangs
is replaced too.
"""

import errno
from contextlib import closing
from typing import Final, final

import trio

from broker_trio.broker.pair.replica import PairLog
from broker_trio.model.errors import NO_SPACE, StoreFailed
from broker_trio.runtime.seams import Clock, Disk

PROBE_PATH: Final = "broker_trio/probe"
PROBE_BLOCK: Final = b"\n" * 4_096  # A shorter write would fail on a bad sector.
PROBE_S: Final = 0.5
SHORTAGES: Final = NO_SPACE | {errno.EMFILE, errno.ENFILE}


@final
class DiskProbe:
    """Knows when the store's disk last finished an fsync."""

    def __init__(self, disk: Disk, commit_log: PairLog, clock: Clock) -> None:
        self._disk = disk
        self._log = commit_log
        self._clock = clock
        self._responded_at = clock.monotonic()
        self._flushed = commit_log.flushed_offset

    def silent_s(self, now: float) -> float:
        """Return for how long the disk has finished nothing."""
        if self._log.flushed_offset != self._flushed:
            self._responded_at, self._flushed = now, self._log.flushed_offset
        return now - self._responded_at

    async def run(self) -> None:
        """Probe until cancelled. Raises `StoreFailed`."""
        while True:
            await trio.sleep(PROBE_S)
            if self.silent_s(self._clock.monotonic()) >= PROBE_S / 2:
                await self._probe()
                self._responded_at = self._clock.monotonic()

    async def _probe(self) -> None:
        try:
            with closing(self._disk.open(PROBE_PATH, create=True)) as file:
                file.write_at(0, PROBE_BLOCK)
                await file.flush()
        except OSError as error:
            # A lack of space or file descriptors is no hang, and has alerts of its own.
            if error.errno not in SHORTAGES:
                raise StoreFailed(f"{self._disk.root}/{PROBE_PATH}: {error}") from error
