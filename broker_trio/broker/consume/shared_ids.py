"""Distinguishes two consumers with one client id from one consumer that has reconnected.

Either way, a heartbeat brings a known id on a new connection, which *displaces* the old one. If the
client's host has crashed, the old connection stays open but silent. So it counts as a second
consumer only once it has been used again.
"""

from dataclasses import dataclass
from typing import Final, final

from broker_trio.remoting.dispatch import Session

DISPLACED_MAX: Final = 16  # connections remembered for one client id; the oldest is dropped


@dataclass(slots=True)
class DisplacedConnection:
    """A connection whose client id has since come on another one."""

    session: Session
    language: int
    version: int
    expires_at: float  # monotonic seconds
    is_in_use: bool = False


@final
class DisplacedConnections:
    """The other connections of one member's client id."""

    def __init__(self) -> None:
        self._by_session: dict[int, DisplacedConnection] = {}

    def add(self, displaced: DisplacedConnection, *, successor: Session) -> None:
        """Remember a displaced connection.

        If `successor` had been displaced before, both send heartbeats, so both are in use.
        """
        displaced.is_in_use = self._by_session.pop(successor.id, None) is not None
        self._by_session[displaced.session.id] = displaced
        if len(self._by_session) > DISPLACED_MAX:
            del self._by_session[next(iter(self._by_session))]

    def note_use(self, session: Session) -> None:
        if session.id in self._by_session:
            self._by_session[session.id].is_in_use = True

    def remove(self, session: Session) -> None:
        self._by_session.pop(session.id, None)

    def list_in_use(self, now: float) -> list[DisplacedConnection]:
        return [
            one
            for one in self._by_session.values()
            if one.is_in_use and not one.session.closed and now < one.expires_at
        ]
