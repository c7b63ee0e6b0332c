"""Keeps in `broker_trio/takeover.cbor` what the failover rules must know after a restart.

The rules decide when a slave replaces its master, or a master drops its slave, without an operator.
autopilot.py sets the facts as attributes of `FailoverMemory`, whose task saves their changes.

The file stands apart from `pair.cbor`, which has the replica's role. Sends stop while that one is
written. Without this file, a replica takes no action until it has heard from the other one.
"""

from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.broker.failover.disk_probe import SHORTAGES
from broker_trio.broker.failover.rules import BARRED_S, BEAT_S
from broker_trio.broker.pair.machine import NEVER
from broker_trio.broker.tables.spare_files import replace_on_any_disk
from broker_trio.model.errors import StoreFailed
from broker_trio.model.pair import SUSPEND_S_MAX, FailoverStatus
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store import snapshot

MEMORY_PATH: Final = "broker_trio/takeover.cbor"

log = structlog.get_logger()


class Remembered(msgspec.Struct, frozen=True):
    """The content of the file. Its times are by the wall clock, which survives a reboot."""

    peer_is_auto: bool = False  # the other replica last reported automatic failover too
    is_barred: bool = False  # the cooldown after a failover is running, and forbids another
    has_failed_over: bool = False  # so recently that another failover would be a repeat
    paused_until_ms: int = 0  # the end of an operator's pause of automatic actions
    deleted_ms: int = 0  # the last write time of the latest segment that was deleted for space


@final
class FailoverMemory:
    """Holds the remembered facts, with times on the monotonic clock, and saves their changes."""

    def __init__(self, disk: Disk, clock: Clock) -> None:
        self._disk = disk
        self._clock = clock
        saved = self._saved = snapshot.load(disk, MEMORY_PATH, Remembered) or Remembered()
        self._saving = trio.Lock()
        self._has_failed = False
        now = clock.monotonic()
        self.peer_is_auto = saved.peer_is_auto
        self.deleted_ms = saved.deleted_ms
        self.barred_until = now + BARRED_S if saved.is_barred else NEVER
        self.repeat_until = now + BARRED_S if saved.has_failed_over else NEVER
        self._paused_until_ms = saved.paused_until_ms
        left_s = (saved.paused_until_ms - clock.wall_ms()) / 1_000
        self.paused_until = now + min(left_s, SUSPEND_S_MAX)

    def note_failover(self, now: float, *, has_learner: bool) -> None:
        """T7: begin the cooldown. With a learner only a repeat does, so each replica has a turn."""
        if not has_learner or now < self.repeat_until:
            self.barred_until = now + BARRED_S
        self.repeat_until = now + BARRED_S

    def forget_failovers(self) -> None:
        """T7: end the cooldown, because the pair has been in sync for long enough."""
        self.barred_until = NEVER
        self.repeat_until = NEVER

    def adopt_failovers(self, master: FailoverStatus, sent: float) -> None:
        """T7: take the cooldown from the master's status, which was requested at `sent`."""
        self.barred_until = sent + min(master.barred_ms / 1_000, BARRED_S)
        self.repeat_until = sent + min(master.repeat_ms / 1_000, BARRED_S)

    async def pause(self, for_ms: int) -> None:
        """Pause automatic actions from now on; 0 ends a pause. Raises `StoreFailed`."""
        self.paused_until = self._clock.monotonic() + for_ms / 1_000
        self._paused_until_ms = self._clock.wall_ms() + for_ms if for_ms else 0
        await self._save(may_use_spare=True)  # Otherwise a restart would undo the command.

    async def run(self) -> None:
        """Save changes until cancelled. Raises `StoreFailed`."""
        while True:
            await trio.sleep(BEAT_S)
            if self._build_snapshot() != self._saved:
                await self._save()

    def _build_snapshot(self) -> Remembered:
        now = self._clock.monotonic()
        return Remembered(
            peer_is_auto=self.peer_is_auto,
            is_barred=self.barred_until > now,
            has_failed_over=self.repeat_until > now,
            paused_until_ms=self._paused_until_ms,
            deleted_ms=self.deleted_ms,
        )

    async def _save(self, *, may_use_spare: bool = False) -> None:
        path = f"{self._disk.root}/{MEMORY_PATH}"
        async with self._saving:
            current = self._build_snapshot()
            try:
                if may_use_spare:
                    await replace_on_any_disk(self._disk, MEMORY_PATH, snapshot.encode(current))
                else:
                    await snapshot.save(self._disk, MEMORY_PATH, current)
            except OSError as error:
                if error.errno not in SHORTAGES:
                    raise StoreFailed(f"{path}: {error}") from error
                if not self._has_failed:
                    log.warning("pair.unsaved", path=path, reason=str(error))
                self._has_failed = True
            else:
                self._saved = current
                self._has_failed = False
