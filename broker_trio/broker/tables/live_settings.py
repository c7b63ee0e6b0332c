"""Keeps the changes of retention, disk limits and quotas that were made while the broker ran.

    the broker's file ──┐
                        ├─▶ `config` ─▶ retention, quotas
    this table ─────────┘       ▲
         ▲                      └── a slave gets the table from its master
         └── UPDATE_BROKER_CONFIG

Of a change and an edit of the file, the later one wins. So each entry notes what this replica's
file said when the change arrived. If the file says something else at a start, the entry takes that
value. It stays in the table: without it the other replica would fall back to its own file, which
may not have been edited yet. A slave takes each change only once, so that an edit of its file
holds although its master still has the earlier value.
"""

from collections.abc import Callable, Mapping
from typing import Final, final

import msgspec
import structlog

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.tables.live_values import (
    get_value,
    read_value,
    replace_values,
    write_value,
    write_values,
)
from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.model.errors import ConfigError, RemoteProtocolError
from broker_trio.model.settings.live import LIVE_KEYS, RATIO_KEYS
from broker_trio.runtime.config_file import ConfigFile
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store import snapshot

PATH: Final = "broker_trio/live_settings.cbor"

log = structlog.get_logger()


class LiveEntry(msgspec.Struct, frozen=True, kw_only=True):
    """One changed setting.

    `changed_ms` identifies the change on both replicas. `file_text` is the value that this
    replica's file had then.
    """

    text: str
    changed_ms: int
    file_text: str


class SavedSettings(msgspec.Struct, frozen=True):
    entries: dict[str, LiveEntry]


def decode_entries(data: bytes) -> dict[str, LiveEntry]:
    """Decode and check a saved or replicated table. Raises `RemoteProtocolError`."""
    saved = snapshot.decode_or_raise(data, SavedSettings)
    _read_entries(saved.entries)
    return saved.entries


def rank_copy(data: bytes) -> tuple[int, ...]:
    """Rank a copy of the file for a repair. The one with the latest change ranks highest."""
    return (find_last_change(decode_entries(data)),)


def _read_entries(entries: Mapping[str, LiveEntry]) -> dict[str, object]:
    """Parse the values of the known keys. A later release's keys stay, but have no effect."""
    try:
        return {key: read_value(key, entries[key].text) for key in LIVE_KEYS if key in entries}
    except ValueError as error:
        raise RemoteProtocolError(f"a bad live setting: {error}") from None


@final
class LiveSettings:
    """Combines the broker's file with the changes made at run time, and saves those changes.

    `config` has the settings in force. Each change replaces `table` with a new dictionary.
    """

    entry_type: Final = LiveEntry

    def __init__(
        self,
        disk: Disk,
        clock: Clock,
        config: BrokerConfig,
        source: ConfigFile[BrokerConfig] | None,
    ) -> None:
        self.file = MetadataFile(disk, PATH)
        self.source = source  # A broker in a test has no file.
        self.table: dict[str, LiveEntry] = {}
        self.config = config
        self.on_change: list[Callable[[BrokerConfig], None]] = []
        self._clock = clock
        self._from_file = config

    def load(self, *, log_is_empty: bool) -> None:
        """Read the table, and let later edits of the file win. Raises `StoreCorrupt`."""
        loaded = self.file.load(decode_entries, self._encode, log_is_empty=log_is_empty)
        self.table = loaded or {}
        in_file = write_values(self._from_file)
        edited = [key for key, one in self.table.items() if in_file.get(key) != one.file_text]
        self._follow_file(edited)
        for key, text in write_values(self.config).items():
            if text != in_file[key]:
                log.warning("broker.setting_overrides_file", key=key, value=text, file=in_file[key])

    def _encode(self) -> bytes:
        return snapshot.encode(SavedSettings(self.table))

    def change(self, values: Mapping[str, object]) -> None:
        """Apply values that the caller has checked.

        A value that is already in force gets an entry too, because a slave's file may differ.
        """
        in_file = self._read_file_texts()
        changed_ms = max(self._clock.wall_ms(), find_last_change(self.table) + 1)
        fresh = {
            key: LiveEntry(text=write_value(value), changed_ms=changed_ms, file_text=in_file[key])
            for key, value in values.items()
        }
        self._replace_table(self.table | fresh)

    def reload(self, from_file: BrokerConfig) -> None:
        """Take all live settings from the file as it is now. This concerns only this replica."""
        values = {key: get_value(from_file, key) for key in LIVE_KEYS}
        self._from_file = replace_values(self._from_file, values)
        self._follow_file(list(self.table))

    def adopt(self, entries: Mapping[str, LiveEntry]) -> None:
        """On a slave, apply the master's table. Raises `RemoteProtocolError`."""
        _read_entries(entries)
        known = {
            key: own
            for key, own in self.table.items()
            if key in entries and entries[key].changed_ms == own.changed_ms
        }
        in_file = self._read_file_texts() if len(known) < len(entries) else {}
        fresh = {
            key: msgspec.structs.replace(entry, file_text=in_file.get(key, ""))
            for key, entry in entries.items()
            if key not in known
        }
        self._replace_table(known | fresh)

    def _follow_file(self, keys: list[str]) -> None:
        table = dict(self.table)
        for key, text in write_values(self._from_file).items():
            if key in keys:
                table[key] = msgspec.structs.replace(table[key], text=text, file_text=text)
        self._replace_table(table)

    def _read_file_texts(self) -> dict[str, str]:
        """Read the file again, so that a change also overrides edits made since the start."""
        if self.source is not None:
            try:
                return write_values(self.source.load())
            except ConfigError as error:
                log.warning("broker.file_unusable", problem=str(error))
        return write_values(self._from_file)

    def _replace_table(self, table: dict[str, LiveEntry]) -> None:
        if table != self.table:
            self.table = table
            self.file.touch()
        config = self._combine()
        if config == self.config:
            return
        before = write_values(self.config)
        self.config = config
        after = {key: text for key, text in write_values(config).items() if text != before[key]}
        log.info("broker.settings_changed", **after)
        for hook in self.on_change:
            hook(config)

    def _combine(self) -> BrokerConfig:
        """Return the file's settings with the table's changes applied.

        If that would put the three disk limits out of order, all three come from the file.
        """
        config = replace_values(self._from_file, _read_entries(self.table))
        ratios = [get_value(config, key) for key in RATIO_KEYS]
        if ratios == sorted(ratios):
            return config
        log.warning("broker.disk_limits_from_file", out_of_order=ratios)
        return replace_values(config, {key: get_value(self._from_file, key) for key in RATIO_KEYS})


def find_last_change(entries: Mapping[str, LiveEntry]) -> int:
    return max((entry.changed_ms for entry in entries.values()), default=0)
