"""Remembers where each group began in each queue: the lowest offset that it has been at.

`message track` tells consumed messages from older ones by it. Nothing else depends on it, so the
file is optional, is not replicated, and has only starts above 0. Keys are `topic@group`.

A first commit shows the start only if this process has also seen the group ask for its offset.
Otherwise it may have consumed before a restart or at the other replica, and its start is unknown.
"""

from collections.abc import Mapping
from typing import Final, final

import msgspec

from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.names import is_system_group
from broker_trio.runtime.seams import Disk
from broker_trio.store import snapshot
from broker_trio.wire import cbor

PATH: Final = "broker_trio/group_starts.cbor"
STARTS_MAX: Final = 20_000  # queues; the file is encoded in one step, and the oldest keys go first


class SavedStarts(msgspec.Struct, frozen=True):
    starts: dict[str, dict[int, int]]


@final
class GroupStarts:
    """The starts of one broker's groups; `ConsumerOffsets` reports their changes."""

    def __init__(self, disk: Disk, interval_s: float) -> None:
        self.file = MetadataFile(disk, PATH, interval_s=interval_s)
        self._starts: dict[str, dict[int, int]] = {}
        self._count = 0
        self._first_pulls: dict[tuple[str, int], int | None] = {}  # where a start is expected

    def load(self, committed: Mapping[str, Mapping[int, int]]) -> None:
        """Keep the starts that fit the offsets, which another version may have changed since."""
        saved = self.file.load(_decode, self._encode, log_is_empty=True)  # damage stops no start
        for key, queues in saved.starts.items() if saved else ():
            if all(start <= committed.get(key, {}).get(at, -1) for at, start in queues.items()):
                self._starts[key] = queues
                self._count += len(queues)
            else:
                self.file.touch()

    def _encode(self) -> bytes:
        return snapshot.with_checksum(cbor.dumps({"starts": self._starts}))

    def of(self, key: str, queue_id: int) -> int:
        """The group's start in the queue; 0 if it is not known."""
        return self._starts.get(key, {}).get(queue_id, 0)

    def expect(self, key: str, queue_id: int) -> None:
        """Note that the group has no offset in the queue, and is about to choose its start."""
        self._first_pulls.setdefault((key, queue_id))
        if len(self._first_pulls) > STARTS_MAX:
            del self._first_pulls[next(iter(self._first_pulls))]

    def pulled_first(self, key: str, queue_id: int, offset: int) -> None:
        """Note a pull before the first commit: some clients commit only after consuming."""
        if self._first_pulls.get((key, queue_id), offset) is None:
            self._first_pulls[key, queue_id] = offset

    def began(self, key: str, queue_id: int, offset: int) -> None:
        """Note the group's first offset in the queue."""
        pulled = self._first_pulls.pop((key, queue_id), 0)
        start = offset if pulled is None else min(offset, pulled)
        if start and not is_system_group(key.rpartition("@")[2]):
            if self._count >= STARTS_MAX:
                self.forget(next(iter(self._starts)))
            queues = self._starts.setdefault(key, {})
            self._count += queue_id not in queues
            queues[queue_id] = start
            self.file.touch()

    def went_back(self, key: str, queue_id: int, offset: int) -> None:
        if offset < self.of(key, queue_id):
            self._starts[key][queue_id] = offset
            self.file.touch()

    def forget(self, key: str) -> None:
        if (queues := self._starts.pop(key, None)) is not None:
            self._count -= len(queues)
            self.file.touch()


def _decode(data: bytes) -> SavedStarts:
    saved = snapshot.decode(data, SavedStarts)
    if saved is None:
        raise RemoteProtocolError("a wrong checksum or format")
    return saved
