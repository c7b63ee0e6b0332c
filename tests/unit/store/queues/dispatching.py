"""Gives the tests of consume queues their records, without a commit log."""

from broker_trio.store.config import TINY
from broker_trio.store.entry import Entry
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.store.queues.units import Unit

SIZE = 100


class Log:
    """The records of a log as dispatch sees them: one after the other, SIZE bytes each."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.next: dict[tuple[str, int], int] = {}

    def append(self, topic: str, queue_id: int = 0, *, sys_flag: int = 0) -> Entry:
        key = topic, queue_id
        offset = self.next.get(key, 0)
        if not sys_flag & 4:
            self.next[key] = offset + 1
        at = SIZE * len(self.entries)
        entry = Entry(topic, queue_id, offset, at, SIZE, offset, 1_000 + at, sys_flag, b"")
        self.entries.append(entry)
        return entry

    def many(self, count: int, topics: str = "ABC") -> list[Entry]:
        return [self.append(topics[k % len(topics)]) for k in range(count)]

    @property
    def end(self) -> int:
        return SIZE * len(self.entries)

    def from_(self, physical_offset: int) -> list[Entry]:
        return [entry for entry in self.entries if entry.physical_offset >= physical_offset]

    def check(self, topic: str, queue_id: int, queue_offset: int, unit: Unit) -> bool:
        k = unit.physical_offset // SIZE
        return k < len(self.entries) and self.entries[k][:3] == (topic, queue_id, queue_offset)


def new_queues(disk, **limits) -> ConsumeQueues:
    return ConsumeQueues(disk, TINY, note=lambda _finding: None, **limits)
