"""Keeps which groups pop which topics, in memory and in `config/messageRequestMode.json`.

The table only tells Java's push consumers what to do: any client may pop without an entry.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final, final

from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import POP, RequestMode, RequestModes

PATH: Final = "config/messageRequestMode.json"
MODES_MAX: Final = 10_000  # the file is encoded in one task step


def decode_modes(data: bytes) -> RequestModes:
    """Decode the file of request modes. Raises `RemoteProtocolError`."""
    return decode_body(data, Serialize.JSON, RequestModes)


def rank_copy(data: bytes) -> tuple[int, ...]:
    """Rank a copy of the file for a repair. All copies that decode rank the same."""
    decode_modes(data)
    return ()


@final
class RequestModeTable:
    """The modes by `topic@group`. Each change replaces `table`, so that replication notices it."""

    entry_type: Final = RequestMode

    def __init__(self, disk: Disk, clock: Clock) -> None:
        self.file = MetadataFile(disk, PATH, clock=clock)
        self.table: dict[str, RequestMode] = {}

    def load(self, *, log_is_empty: bool) -> None:
        """Read the file. Raises `StoreCorrupt` (see table_file.py)."""
        loaded = self.file.load(
            decode_modes,
            lambda: encode_body(self.whole(), Serialize.JSON),
            log_is_empty=log_is_empty,
        )
        self.table = _index_modes(loaded.modes() if loaded else ())

    def whole(self) -> RequestModes:
        by_topic: dict[str, dict[str, RequestMode]] = {}
        for mode in self.table.values():
            by_topic.setdefault(mode.topic, {})[mode.consumer_group] = mode
        return RequestModes(by_topic)

    def get(self, topic: str, group: str) -> RequestMode:
        return self.table.get(f"{topic}@{group}") or RequestMode(topic, group)

    def put(self, mode: RequestMode) -> None:
        """Set whether a group pulls or pops. Raises `Refused` if the table is full."""
        table = _index_modes([*self.table.values(), mode])
        if len(table) > max(MODES_MAX, len(self.table)):
            text = f"{len(self.table)} groups are set to pop, limit {MODES_MAX} (MODES_MAX)"
            raise Refused(ResponseCode.SYSTEM_ERROR, text)
        self.replace_all(table.values())

    def forget(self, is_gone: Callable[[RequestMode], bool]) -> None:
        self.replace_all([mode for mode in self.table.values() if not is_gone(mode)])

    def adopt(self, entries: Mapping[str, RequestMode]) -> None:
        """On a slave, take the master's table."""
        self.replace_all(entries.values())

    def replace_all(self, modes: Iterable[RequestMode]) -> None:
        if (table := _index_modes(modes)) != self.table:
            self.table = table
            self.file.touch()


def _index_modes(modes: Iterable[RequestMode]) -> dict[str, RequestMode]:
    """Index the pop modes by `topic@group`. The last mode of a key wins; pull is the default."""
    table = {f"{mode.topic}@{mode.consumer_group}": mode for mode in modes}
    return {key: mode for key, mode in table.items() if mode.mode == POP}
