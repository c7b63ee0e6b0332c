"""Accepts connections, closes those that pass a deadline or limit, and stops them in order.

Brokers and nameservers serve their clients with a `RemotingServer`. Each accepted socket becomes a
`Connection`, which passes its requests to the server's `Dispatcher`.

Once a second a sweep closes the connections that are idle, do not complete a frame in time, or do
not accept their responses. An error of a connection ends that connection; any other exception stops
the process.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, Protocol, cast, final

import structlog
import trio

from broker_trio.model.addresses import host_of
from broker_trio.remoting.connection import Connection
from broker_trio.remoting.dispatch import Dispatcher
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.remoting.refusals import ConnectionRefusals
from broker_trio.remoting.stats import RemotingStats
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.remoting.tls.opening import PortOpening
from broker_trio.runtime.seams import Listener, Network, Peer
from broker_trio.runtime.slices import Slices, for_each, in_slices

log = structlog.get_logger("remoting")
SWEEP_S: Final = 1.0
CHECKED_A_SLICE: Final = 1_000
CLOSED_A_SLICE: Final = 16


class ClientReader(Protocol):
    """Finds out whose connection a load balancer has forwarded."""

    async def read_client(self, stream: trio.abc.Stream, peer: str) -> str | None:
        """Return the client's host:port, or None if the connection is to be closed."""
        ...


@final
class RemotingServer:
    """Serves the routes of a dispatcher on any number of addresses.

    `on_close` is called with each connection that has ended. With a `TlsNetwork`, connections speak
    TLS as its settings say.
    """

    def __init__(
        self,
        network: Network,
        dispatcher: Dispatcher,
        limits: RemotingLimits,
        *,
        on_close: Callable[[Connection], None] | None = None,
    ) -> None:
        self.stats = RemotingStats()
        self.connections: dict[int, Connection] = {}
        self.dispatcher = dispatcher
        self._network = network
        self._limits = limits
        self._on_close = on_close
        self._opening = PortOpening(network) if isinstance(network, TlsNetwork) else None
        self._read_first = self._opening.open if self._opening else None
        self._refusals = ConnectionRefusals(limits, self._read_first)
        self._last_id = 0
        self._count_by_host: dict[str, int] = {}
        self._listener_scopes: list[trio.CancelScope] = []

    async def serve(
        self,
        where: str | Listener,
        balancer: ClientReader | None = None,
        *,
        task_status: trio.TaskStatus[str] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Listen on an address or a bound `Listener` until `stop`; `started` gives the address.

        Returns when the last connection has ended. Cancelling closes all of them at once. Raises
        `OSError` if the address cannot be bound. `balancer` is for a load balancer's listener.
        """
        listener = await self._network.listen(where) if isinstance(where, str) else where
        outgoing = self.dispatcher.outgoing

        async with trio.open_nursery() as sending:
            sending.start_soon(self.dispatcher.reads.run, name="requests")
            sending.start_soon(self.dispatcher.scheduler.run, name="requests")
            sending.start_soon(outgoing.run)
            async with trio.open_nursery() as connections:
                async with trio.open_nursery() as accepting:
                    self._listener_scopes.append(accepting.cancel_scope)
                    # One sweep covers the connections of all listeners.
                    if len(self._listener_scopes) == 1:
                        accepting.start_soon(self._sweep_connections)
                    task_status.started(listener.address)
                    serve = partial(self._serve_connection, balancer)
                    await trio.serve_listeners(serve, [listener], handler_nursery=connections)
                connections.cancel_scope.deadline = trio.current_time() + self._limits.stop_grace_s
                self.dispatcher.scheduler.serve_round()
                await in_slices(for_each(self.connections.values(), _close_if_idle, CLOSED_A_SLICE))
            outgoing.flush()
            sending.cancel_scope.cancel()

    def stop(self) -> None:
        """Accept no further connection; open ones have `stop_grace_s` to get their responses."""
        for scope in self._listener_scopes:
            scope.cancel()

    async def _serve_connection(
        self, balancer: ClientReader | None, stream: trio.abc.Stream
    ) -> None:
        peer: str = getattr(stream, "peer_address", "unknown")
        if balancer is not None:
            client = await balancer.read_client(stream, peer)
            if client is None:
                return  # `serve_listeners` closes the stream.
            peer = client
            cast("Peer", stream).peer_address = client  # A failed TLS handshake logs it.
        reason = self._find_reached_limit(host_of(peer))
        if reason is not None:
            self.stats.refuse(reason)
            try:
                await self._refusals.refuse(stream, peer, f"{reason}_max", self.dispatcher)
            finally:
                await trio.aclose_forcefully(stream)
            return
        connection = self._add_connection(stream, peer)
        connection.is_balanced = balancer is not None
        try:
            await connection.run(self._read_first)
        finally:
            self._forget_connection(connection, host_of(peer))
            await trio.aclose_forcefully(stream)

    def _add_connection(self, stream: trio.abc.Stream, peer: str) -> Connection:
        host = host_of(peer)
        self._last_id += 1
        connection = Connection(
            self._last_id,
            stream,
            peer,
            self.dispatcher,
            self._limits,
            self.stats,
            self._close_largest_buffers,
        )
        self.connections[connection.id] = connection
        self._count_by_host[host] = self._count_by_host.get(host, 0) + 1
        self.stats.connections += 1
        self.stats.accepted += 1
        return connection

    def _find_reached_limit(self, host: str) -> str | None:
        if len(self.connections) >= self._limits.connections_max:
            return "connections"
        if self._count_by_host.get(host, 0) >= self._limits.connections_per_address_max:
            return "connections_per_address"
        return None

    def _forget_connection(self, connection: Connection, host: str) -> None:
        connection.give_up()  # A waiting request may still refer to it, so free its buffers.
        del self.connections[connection.id]
        self.stats.connections -= 1
        left = self._count_by_host[host] - 1
        if left:
            self._count_by_host[host] = left
        else:
            del self._count_by_host[host]
        if self._on_close is not None:
            self._on_close(connection)

    def _close_largest_buffers(self) -> None:
        """Close the connections with the largest buffers until the limits of all are kept."""
        limits = self._limits
        stats = self.stats
        while stats.buffered_bytes > limits.buffered_bytes_max:
            holders = (one for one in self.connections.values() if one.buffered)
            # Unauthenticated clients are closed first.
            largest = max(holders, key=lambda one: (not one.user, one.buffered))
            self._close_at_limit(largest, "too_large", "buffered_bytes_max", largest.buffered)
        while stats.outbound_bytes > limits.outbound_total_bytes_max:
            largest = max(self.connections.values(), key=lambda one: one.unsent)
            self._close_at_limit(largest, "stalled", "outbound_total_bytes_max", largest.unsent)

    def _close_at_limit(self, connection: Connection, cause: str, setting: str, held: int) -> None:
        assert held, f"remoting.{setting} is passed without any buffer"
        self.stats.count_error(cause)
        log.warning(
            "connection.given_up",
            peer=connection.peer_address,
            bytes=held,
            limit=getattr(self._limits, setting),
            setting=f"remoting.{setting}",
        )
        connection.give_up()

    async def _sweep_connections(self) -> None:
        while True:
            await trio.sleep(SWEEP_S)
            await in_slices(self._close_overdue(trio.current_time()))

    def _close_overdue(self, now: float) -> Slices[None]:
        closed = 0
        for count, connection in enumerate(list(self.connections.values()), 1):
            cause = overdue(connection, now, self._limits)
            if cause is not None and not connection.closed:
                self.stats.count_error(cause)
                log.info("connection.timeout", peer=connection.peer_address, cause=cause)
                connection.scope.cancel()
                closed += 1
            if closed == CLOSED_A_SLICE or not count % CHECKED_A_SLICE:
                closed = 0
                yield


def _close_if_idle(connection: Connection) -> None:
    connection.outgoing.flush()
    if not connection.unsent:
        connection.scope.cancel()


def overdue(connection: Connection, now: float, limits: RemotingLimits) -> str | None:
    """Name the deadline that a connection has missed, or return None.

    stalled       the peer is too slow to accept a response (`send_began` is set while one waits)
    first_frame   its first frame or its TLS handshake is still unfinished (`frame_began`)
    slow_frame    a later frame is still unfinished
    idle          no request was handled and nothing was sent for `idle_s`
    """
    if connection.send_began is not None and now - connection.send_began > limits.write_stall_s:
        return "stalled"
    if connection.frame_began is not None:
        is_first = connection.intake.frames_seen == 0
        allowed_s = limits.first_frame_s if is_first else limits.frame_s
        if now - connection.frame_began > allowed_s:
            return "first_frame" if is_first else "slow_frame"
    if now - connection.last_active > limits.idle_s:
        return "idle"
    return None
