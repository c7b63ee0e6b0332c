"""Names what the state of groups needs from the rest of the broker."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple, Protocol

from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.queues.deletions import Deletions


class QueueRanges(Protocol):
    """Says where the consume queues begin and end."""

    @property
    def deletions(self) -> Deletions: ...

    def min_offset(self, topic: str, queue_id: int) -> int: ...

    def max_offset(self, topic: str, queue_id: int) -> int: ...

    def queues_of(self, topic: str) -> list[ConsumeQueue]: ...


class ConnectedMembers(Protocol):
    """Knows the heartbeats of consumers."""

    def subscribes_with_filter(self, key: str) -> bool: ...


class WaitingPulls(Protocol):
    """Holds the pulls that wait for a message."""

    def wake_queue(self, topic: str, queue_id: int) -> None: ...


class PopProgress(NamedTuple):
    """A popped queue: the first offset never delivered, and the unacknowledged ones before it."""

    cursor: int
    in_flight: int
    waiting: int  # messages that wait for a retry

    @property
    def consumed(self) -> int:
        """The offset that gives tools the right lag."""
        return self.cursor - self.in_flight - self.waiting


class PoppedQueues(Protocol):
    """The cursors and leases of popped groups, by the keys of the table of offsets."""

    @property
    def groups(self) -> Mapping[str, object]: ...

    def drop(self, key: str, queue_id: int | None) -> None: ...

    def progress(self, key: str, queue_id: int) -> PopProgress | None: ...

    def leased(self, key: str, queue_id: int, end: int) -> Iterable[int]: ...
