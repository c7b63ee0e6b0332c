"""Declares the interfaces through which this package uses the rest of the broker.

`ConsumerOffsets` (offsets.py) gets an implementation of each in its constructor, so that it need
not import the sessions, the held pulls or pop. A `key` is `topic@group`.
"""

from collections.abc import Callable, Iterable, Mapping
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
    """Says whether a group's online members subscribe to a topic with a filter."""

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
    """The state of the groups that consume by pop, by `topic@group`.

    broker/pop/ defines cursors.
    """

    @property
    def groups(self) -> Mapping[str, object]: ...

    def drop(self, key: str, queue_id: int | None) -> None: ...

    def progress(self, key: str, queue_id: int) -> PopProgress | None: ...

    def list_reserved(self, key: str, queue_id: int, end: int) -> Iterable[int]: ...


class MasterRole(Protocol):
    """Says whether this broker is the master. See broker/role.py."""

    on_change: list[Callable[[], None]]
    leads: bool

    def is_master(self) -> bool: ...
