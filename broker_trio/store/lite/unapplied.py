"""Remembers what a master has appended and the index of lite topics still lacks. No I/O.

The index applies a record only once consumers may see it, which can take an fsync and replication.
Two things cannot wait for that. A message takes its offset in the lite topic when it is appended.
And a lite topic must be hidden as soon as its expiry is appended, or one of its messages could be
popped again.
"""

from typing import NamedTuple, final

from broker_trio.store.lite.records import (
    LiteEvent,
    LiteKey,
    LiteMessage,
    NamesExpired,
    ParentDeleted,
)


class NewestAppend(NamedTuple):
    """The last message that was appended to a lite topic."""

    position: int
    offset: int


@final
class UnappliedRecords:
    """The newest unapplied message, expiry or deletion of each name or parent."""

    def __init__(self) -> None:
        self.messages: dict[LiteKey, NewestAppend] = {}
        self.created: dict[LiteKey, None] = {}  # names whose first message is among them
        self.message_count = 0
        self._expired: dict[LiteKey, int] = {}
        self._deleted: dict[str, int] = {}

    def hides(self, key: LiteKey) -> bool:
        return key in self._expired or key[0] in self._deleted

    def add(self, position: int, event: LiteEvent) -> None:
        if isinstance(event, LiteMessage):
            self.messages[event.key] = NewestAppend(position, event.offset)
            self.message_count += 1
            if event.offset == 0:
                self.created[event.key] = None
        elif isinstance(event, NamesExpired):
            self._expired.update(((event.parent, name), position) for name in event.names)
        elif isinstance(event, ParentDeleted):
            self._deleted[event.parent] = position
            for key in [key for key in self.messages if key[0] == event.parent]:
                del self.messages[key]
                self.created.pop(key, None)

    def remove(self, position: int, event: LiteEvent) -> None:
        """Forget a record that the index has applied. It need not have been added here.

        If the entry of its name or parent has another position, it stays: it is that of a later
        record, which the index still lacks.
        """
        if isinstance(event, LiteMessage):
            self.message_count = max(self.message_count - 1, 0)
            self.created.pop(event.key, None)
            newest = self.messages.get(event.key)
            if newest is not None and newest.position == position:
                del self.messages[event.key]
        elif isinstance(event, NamesExpired):
            for name in event.names:
                if self._expired.get((event.parent, name)) == position:
                    del self._expired[event.parent, name]
        elif isinstance(event, ParentDeleted) and self._deleted.get(event.parent) == position:
            del self._deleted[event.parent]
