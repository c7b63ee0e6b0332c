"""Lets TCP connections wait without a task until their handshake is complete.

    accepted ──▶ lobby ──readable──▶ a task: one step ──▶ lobby again, or `Connection.run`

Tasks and their frames are most of the 12 KiB of small objects that a connection takes. Python keeps
those in arenas of 1 MiB, and returns none that has a single object left. So strangers with tasks of
their own would leave their peak of memory behind for good.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import final

import trio

from broker_trio.remoting.connection import PEER_LEFT, Connection
from broker_trio.remoting.tls.opening import Arrival, PortOpening
from broker_trio.runtime.network import TcpStream
from broker_trio.runtime.tls.lobby import Lobby


@final
class Reception:
    """The unfinished handshakes of one listener. Their tasks run in `nursery`."""

    def __init__(
        self,
        opening: PortOpening,
        nursery: trio.Nursery,
        end: Callable[[Connection, trio.abc.Stream], Awaitable[None]],
    ) -> None:
        """`end` forgets a connection and closes its stream."""
        self._opening, self._nursery, self._end = opening, nursery, end
        self._new, self._begun = Lobby[Arrival](), Lobby[Arrival]()  # see `HandshakeTurns`
        self._waiting: dict[int, Arrival] = {}  # by the id of the connection
        self._is_closed = False

    async def run(self) -> None:
        """Resume one connection of each lobby in a pass of the loop.

        Once it is cancelled each connection waits in a task of its own, which a stop can cancel.
        """
        try:
            async with trio.open_nursery() as nursery:
                for lobby in (self._new, self._begun):
                    nursery.start_soon(self._watch, lobby)
        finally:
            self._is_closed = True
            for connection_id in list(self._waiting):
                self.wake(connection_id)
            self._new.close()
            self._begun.close()

    async def _watch(self, lobby: Lobby[Arrival]) -> None:
        while True:
            self._resume(await lobby.take_readable())

    def admit(self, connection: Connection, stream: TcpStream) -> None:
        """Serve a new connection until it ends."""
        self._wait(self._opening.arrive(connection, stream))

    def wake(self, connection_id: int) -> None:
        """Give a task to a connection if it waits here, so that a cancellation reaches it."""
        if arrival := self._waiting.get(connection_id):
            self._resume(self._lobby_of(arrival).take(_descriptor_of(arrival)))

    def _lobby_of(self, arrival: Arrival) -> Lobby[Arrival]:
        return self._new if arrival.secured is None else self._begun

    def _wait(self, arrival: Arrival) -> None:
        self._waiting[arrival.connection.id] = arrival
        if self._is_closed:
            self._resume(arrival)
        else:
            self._lobby_of(arrival).add(_descriptor_of(arrival), arrival)

    def _resume(self, arrival: Arrival) -> None:
        del self._waiting[arrival.connection.id]
        self._nursery.start_soon(self._go_on, arrival, name="requests")

    async def _go_on(self, arrival: Arrival) -> None:
        connection, is_open, waits = arrival.connection, False, False
        try:
            with connection.scope, suppress(*PEER_LEFT):
                await self._opening.step(arrival)
                is_open = not connection.scope.cancel_called
            connection.scope = trio.CancelScope()  # each can be entered only once
            if is_open and arrival.first is None:
                self._wait(arrival)
                waits = True
            elif is_open:
                await connection.run(lambda *_: self._opening.finish(arrival))
        finally:
            if not waits:
                await self._end(connection, arrival.plain)


def _descriptor_of(arrival: Arrival) -> int:
    assert isinstance(arrival.plain, TcpStream)
    return arrival.plain.fileno()
