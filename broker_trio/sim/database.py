"""Implements the Database seam on a simulated disk: SQLite in memory, saved whole at each commit.

The statements are the real ones. The file is replaced through the disk, so that kills, power
losses, errors, a full disk and flipped bits strike it as they strike any other file.
"""

import sqlite3
from collections.abc import Sequence
from contextlib import closing
from typing import Final, final

import trio

from broker_trio.runtime.database import DatabaseDamaged, Rows, Statement
from broker_trio.runtime.seams import Disk
from broker_trio.runtime.sqlite import check_structure, run_transaction, translate_errors
from broker_trio.sim.device import READ_S, SimDevice
from broker_trio.sim.disk_faults import Dead

PAGE_BYTES: Final = 512  # simulated disks are small


@final
class SimDatabase:
    """A database, made by `SimDisk.open_database`; useless once its process was killed."""

    def __init__(self, disk: Disk, device: SimDevice, path: str) -> None:
        self._disk = disk
        self._device = device
        self._path = path
        self._boot = device.boot  # which process opened it; after a restart its calls raise `Dead`
        # The whole database as bytes; as with a real one, the first statement reads the file.
        self._image: bytes | None = None
        self._writing = trio.StrictFIFOLock()
        self._is_closed = False

    async def query(self, statement: Statement) -> Rows:
        self._check_open()
        self._device.enter("read", self._path)
        with translate_errors(self._path), closing(self._connect()) as connection:
            rows = connection.execute(*statement).fetchall()
        await self._device.wait(READ_S)
        return rows

    async def commit(self, statements: Sequence[Statement]) -> None:
        self._check_open()
        async with self._writing:
            with translate_errors(self._path), closing(self._connect()) as connection:
                run_transaction(connection, statements)
                image = connection.serialize()
            if image != self._image:
                await self._disk.replace(self._path, image)
                self._image = image

    async def verify(self) -> None:
        """Read the file again, past the page cache, and raise `DatabaseDamaged` if it is bad."""
        self._check_open()
        async with self._writing:
            if not self._disk.exists(self._path):
                raise DatabaseDamaged(f"{self._path}: the file was deleted")
            with closing(self._disk.open(self._path)) as file:
                self._image = await file.read_device_at(0, file.size())
            with translate_errors(self._path), closing(self._connect()) as connection:
                check_structure(connection, self._path)

    async def aclose(self) -> None:
        self._is_closed = True
        with trio.CancelScope(shield=True):
            async with self._writing:
                pass

    def _check_open(self) -> None:
        if self._boot != self._device.boot:
            raise Dead
        if self._is_closed:
            raise trio.ClosedResourceError(self._path)

    def _connect(self) -> sqlite3.Connection:
        if self._image is None:
            self._image = self._disk.read(self._path) if self._disk.exists(self._path) else b""
        connection = sqlite3.connect(":memory:", isolation_level=None)
        if self._image:
            connection.deserialize(self._image)
        else:
            connection.execute(f"PRAGMA page_size = {PAGE_BYTES}")
        return connection
