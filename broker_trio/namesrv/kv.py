"""Stores the key-value settings of namespaces in one JSON file of Apache's format.

    kvConfig.json      {"configTable": {namespace: {key: value}}}

A change replaces the whole file before readers see the new value. So a successful response means
that the change is durable, and on a full disk the change is refused without any effect. Changes are
written one at a time, and the limits below keep the file small.
"""

from collections.abc import Mapping
from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import NO_SPACE, Refused, StoreCorrupt, StoreFailed
from broker_trio.runtime.seams import Disk

log = structlog.get_logger("namesrv")

FILE: Final = "kvConfig.json"
NAMESPACES_MAX: Final = 1_024
KEYS_MAX: Final = 65_536  # of all namespaces together
NAME_CHARS_MAX: Final = 1_024  # of a namespace or a key
VALUE_CHARS_MAX: Final = 64 << 10
FILE_BYTES_MAX: Final = 8 << 20
WAITING_MAX: Final = 64  # changes that wait to be written

Tables = Mapping[str, Mapping[str, str]]


class KVFile(msgspec.Struct, rename="camel"):
    """The members of the file that are read; others are ignored."""

    config_table: dict[str, dict[str, str]] | None = None


@final
class KeyValues:
    """The settings of all namespaces. `put` and `delete` return once the change is durable."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._lock = trio.Lock()
        self._tables: Tables = {}

    def load(self) -> None:
        """Read the file, if there is one. Raises `StoreCorrupt` if it is damaged."""
        if not self._disk.exists(FILE):
            return
        data = self._disk.read(FILE)
        try:
            self._tables = (msgspec.json.decode(data, type=KVFile).config_table) or {}
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise StoreCorrupt(f"{self._disk.root}/{FILE}", 0, str(error)) from error

    def namespaces(self) -> list[str]:
        return sorted(self._tables)

    def namespace(self, namespace: str) -> Mapping[str, str] | None:
        """All settings of a namespace; None if there is no such namespace."""
        return self._tables.get(namespace)

    def get(self, namespace: str, key: str) -> str | None:
        return self._tables.get(namespace, {}).get(key)

    async def put(self, namespace: str, key: str, value: str) -> None:
        """Set a value. Raises `Refused` for a limit or a full disk, `StoreFailed` for a broken one.

        A cancelled change is either complete or did not happen; `get` shows which.
        """
        for what, text, most in (
            ("namespace", namespace, NAME_CHARS_MAX),
            ("key", key, NAME_CHARS_MAX),
            ("value", value, VALUE_CHARS_MAX),
        ):
            if len(text) > most:
                raise refuse(f"{what} has {len(text)} characters, limit {most}")
        self._check_waiting()
        async with self._lock:
            table = {**self._tables.get(namespace, {}), key: value}
            await self._replace({**self._tables, namespace: table})

    async def delete(self, namespace: str, key: str) -> None:
        """Delete one value, if there is one.

        The namespace stays, even empty: a request for one that does not exist would get an error.
        """
        self._check_waiting()
        async with self._lock:
            if self.get(namespace, key) is None:
                return
            left = {name: value for name, value in self._tables[namespace].items() if name != key}
            await self._replace({**self._tables, namespace: left})

    def _check_waiting(self) -> None:
        waiting = self._lock.statistics().tasks_waiting
        if waiting >= WAITING_MAX:
            text = (
                f"{waiting} key-value changes wait for the disk, limit {WAITING_MAX} (WAITING_MAX)"
            )
            raise Refused(ResponseCode.SYSTEM_BUSY, text)

    async def _replace(self, tables: Tables) -> None:
        """Make `tables` durable, then visible."""
        check_size(tables)
        data = msgspec.json.encode({"configTable": tables}, order="deterministic")
        if len(data) > FILE_BYTES_MAX:
            raise refuse(f"{FILE} would have {len(data)} bytes, limit {FILE_BYTES_MAX}")
        path = f"{self._disk.root}/{FILE}"
        with trio.CancelScope(shield=True):  # The write is short; file and memory must agree.
            try:
                await self._disk.replace(FILE, data)
            except OSError as error:
                if error.errno in NO_SPACE:
                    log.warning("kv.disk_full", path=path)
                    raise refuse(f"no space for {path}") from error
                raise StoreFailed(f"{path}: {error}") from error
        self._tables = tables


def check_size(tables: Tables) -> None:
    """Raise `Refused` if there are too many namespaces or keys."""
    if len(tables) > NAMESPACES_MAX:
        raise refuse(f"{len(tables)} namespaces, limit {NAMESPACES_MAX}")
    keys = sum(map(len, tables.values()))
    if keys > KEYS_MAX:
        raise refuse(f"{keys} keys, limit {KEYS_MAX}")


def refuse(text: str) -> Refused:
    """The error that refuses a change."""
    return Refused(ResponseCode.SYSTEM_ERROR, f"key-value settings: {text}")
