"""Keeps the table of accounts in `accounts.cbor`, which only the server's own user can read.

A damaged file is set aside as `accounts.cbor.refused`. So is a file that has not been synchronised
with another server for `DELETIONS_KEPT_MS`: it may hold accounts that the others have deleted and
forgotten. The server then fetches the table as a new server does.
"""

from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.access.table import DAY_MS, DELETIONS_KEPT_MS, AccountTable
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store import snapshot
from broker_trio.wire.access.rows import decode_row

PATH: Final = "accounts.cbor"
REFUSED_PATH: Final = PATH + ".refused"

log = structlog.get_logger("access")


class SavedAccounts(msgspec.Struct, frozen=True):
    met_day: int | None
    rows: list[bytes]


@final
class AccountFile:
    """Loads and saves the table of accounts. Without a disk, the table is in memory only.

    `met_day` is the day, counted from 1970, on which the table was last known to be the cluster's.
    It is None until the server has the cluster's accounts.
    """

    def __init__(self, disk: Disk | None, clock: Clock) -> None:
        self.table = AccountTable()
        self.met_day: int | None = None
        self.problem = ""  # why the last save failed
        self.was_damaged = False
        self._disk = disk
        self._clock = clock
        self._saved: tuple[int, int | None] = (self.table.version, None)
        self._saving = trio.Lock()

    @property
    def is_complete(self) -> bool:
        """Whether this server has the cluster's accounts, of which there may be none."""
        return self.met_day is not None

    def met(self) -> None:
        """Note that the table has all the cluster's accounts as of today."""
        if not self.is_complete:
            log.info("accounts.complete", accounts=self.table.count)
        self.met_day = self._clock.wall_ms() // DAY_MS

    def load(self) -> None:
        if self._disk and self._disk.exists(PATH) and (problem := self._read(self._disk)):
            self._disk.rename(PATH, REFUSED_PATH)
            advice = (
                "the other servers send their copies; "
                "the playbook site recreates the inventory's accounts"
            )
            log.error("accounts.file_refused", problem=problem, kept=REFUSED_PATH, advice=advice)

    def _read(self, disk: Disk) -> str:
        saved = snapshot.load(disk, PATH, SavedAccounts)
        if saved is None:
            self.was_damaged = True
            return "it is damaged"
        if saved.met_day is not None:
            alone_ms = self._clock.wall_ms() - saved.met_day * DAY_MS
            if alone_ms >= DELETIONS_KEPT_MS:
                return f"it has not synchronised with another server for {alone_ms // DAY_MS} days"
        try:
            self.table.merge([decode_row(row) for row in saved.rows])
        except RemoteProtocolError as error:
            return str(error)
        self.met_day = saved.met_day
        self._saved = (self.table.version, self.met_day)
        return ""

    async def save(self) -> None:
        """Write what has changed. A failure sets `problem`, and the next call tries again."""
        async with self._saving:
            state = (self.table.version, self.met_day)
            if state == self._saved or self._disk is None:
                return
            saved = SavedAccounts(self.met_day, [row.data for row in self.table.rows()])
            try:
                await self._disk.replace(PATH, snapshot.encode(saved), private=True)
            except OSError as error:  # a full disk must not keep an account from being revoked
                if not self.problem:
                    log.error("accounts.save_failed", problem=str(error))  # noqa: TRY400
                self.problem = str(error)
            else:
                self._saved = state
                self.problem = ""
