"""Keeps a producer's sends in order when it closes its connection and opens another.

Java's client does that after a timeout, while earlier sends may still wait in the old connection.
Stored in their turn, they would come behind the sends of the new one. So once a peer has left:

    a send that wants a response   is dropped: its sender has been told of a failure
    a one-way send                 is stored, and later connections of its host wait for that

Nothing says which connection replaces which. But the old one is closed before the new one is
opened, so it is enough to find all closed connections at the first send of each new one.
"""

from typing import Protocol, final

from broker_trio.runtime.hang_ups import HangUps


class Departing(Protocol):
    """A connection, as `Departures` sees it."""

    id: int
    host: str

    def note_peer_left(self) -> None: ...


@final
class Departures:
    """Knows the connections of one server whose peers have left requests behind."""

    def __init__(self) -> None:
        self.hang_ups = HangUps[Departing]()
        self._ids_by_host: dict[str, set[int]] = {}

    def add(self, connection: Departing) -> None:
        self._ids_by_host.setdefault(connection.host, set()).add(connection.id)

    def discard(self, connection: Departing) -> None:
        ids = self._ids_by_host.get(connection.host, set())
        ids.discard(connection.id)
        if not ids:
            self._ids_by_host.pop(connection.host, None)

    def has_predecessor(self, connection: Departing) -> bool:
        """Return whether the first send of a connection must wait for an earlier, closed one."""
        # The connection itself may have closed only its sending half, and wait for the response.
        for other in self.hang_ups.take_others(connection):
            other.note_peer_left()
        return any(other < connection.id for other in self._ids_by_host.get(connection.host, ()))
