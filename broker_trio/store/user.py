"""Declares what a store asks its user before it deletes messages or assigns an offset again.

The *user* is the server that runs the store, normally a broker. Only the user knows the consumer
groups, the other replica, and the pending work that still needs old records.

A store is recovered before the broker's tables are read, so it cannot get its user through the
constructor. It deletes nothing until `Store.attach` was called. A broker attaches `BrokerStoreUser`
(broker/store_user.py); tools, tests and the simulator attach `NoBroker`.
"""

from collections.abc import Mapping
from typing import NamedTuple, Protocol, final

from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.space import SpacePolicy


class UnreadBy(NamedTuple):
    """A group, and a topic of which it has not consumed a message."""

    group: str
    topic: str


class MessageWaiter(NamedTuple):
    """Somebody who waits for an old message, which `when_disk_full = "refuse"` therefore keeps.

    `reason` says that in words, and `command` is what an operator runs next. If `can_move`, the
    user can copy the message to the end of the log, after which it keeps its segment no longer.
    """

    group: str
    topic: str
    reason: str
    command: str
    can_move: bool = False


class StoreUser(Protocol):
    """Knows who still needs the messages of a store. The methods that wait raise `OSError`."""

    @property
    def knows_groups(self) -> bool:
        """Whether None from `find_unread` proves that no group needs the messages."""
        ...

    def choose_space_policy(self) -> SpacePolicy:
        """Return how far segments may be deleted for space now."""
        ...

    async def list_holds(self) -> list[int]:
        """Return the first commit-log offset that each kind of pending work needs."""
        ...

    async def find_unread(self, end: int, /) -> UnreadBy | None:
        """Return a group with an unconsumed message before this commit-log offset."""
        ...

    async def find_waiter(self, end: int, /) -> MessageWaiter | None:
        """Return who waits for a message before this offset; one that `can_move` comes last."""
        ...

    async def move_forward(self, end: int, /) -> None:
        """Copy some of the messages before this offset that can move to the end of the log."""
        ...

    async def ask_other_log(self) -> range | None:
        """Return the offsets that the other replica has, or None if it does not respond."""
        ...

    async def note_deleting(self, end: int, /) -> None:
        """Take a last look at the messages before this commit-log offset, which are about to go."""
        ...

    async def note_expired(self, expired: Mapping[ConsumeQueue, range], /) -> None:
        """Take note that retention has deleted the messages at these queue offsets."""
        ...

    def restart_topic(self, topic: str, /) -> None:
        """Take note that the queues of an expired topic begin at offset 0 again."""
        ...

    def find_reserved_end(self, parent: str, name: str, /) -> int:
        """Return the offset after the last message that any group has popped from a lite topic.

        The lite topic is `name` in the topic `parent`. Raises `Refused`.
        """
        ...


class NoBroker:
    """The user of a store without groups, pending work or replica: only age and space count."""

    knows_groups = False

    def choose_space_policy(self) -> SpacePolicy:
        return SpacePolicy.MASTER

    async def list_holds(self) -> list[int]:
        return []

    async def find_unread(self, _end: int, /) -> UnreadBy | None:
        return None

    async def find_waiter(self, _end: int, /) -> MessageWaiter | None:
        return None

    async def move_forward(self, _end: int, /) -> None:
        """Nobody waits for a message."""

    async def ask_other_log(self) -> range | None:
        return range(0)

    async def note_deleting(self, _end: int, /) -> None:
        """Nobody has missed a message."""

    async def note_expired(self, _expired: Mapping[ConsumeQueue, range], /) -> None:
        """No group has missed them."""

    def restart_topic(self, _topic: str, /) -> None:
        """No group has an offset."""

    def find_reserved_end(self, _parent: str, _name: str, /) -> int:
        return 0


@final
class UnknownUser(NoBroker):
    """Stands in until `Store.attach`, and keeps the whole commit log from being deleted."""

    async def list_holds(self) -> list[int]:
        return [0]

    def find_reserved_end(self, _parent: str, _name: str, /) -> int:
        raise AssertionError("a lite message was sent before Store.attach")
