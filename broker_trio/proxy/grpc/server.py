"""Accepts the proxy's gRPC connections, and moves bytes between sockets and `GrpcConnection`s.

`ProxyApp` runs one `GrpcServer`. The first byte of a connection tells TLS from plaintext.

One task reads all sockets, and one writes to all. A connection's own task runs only to open it, to
pause its reading, and to close it.

Once a second a sweep closes the connections that have passed a deadline. An error of a connection
ends that connection; any other exception stops the process.
"""

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

import structlog
import trio

from broker_trio.model.addresses import host_of
from broker_trio.model.errors import TooLarge
from broker_trio.proxy.config import GrpcLimits
from broker_trio.proxy.grpc.call import GrpcService
from broker_trio.proxy.grpc.connection import GrpcConnection
from broker_trio.proxy.grpc.turns import GrpcTurns
from broker_trio.proxy.stats import ProxyStats
from broker_trio.remoting.rate_limited_log import LogLimit
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.remoting.turns.scheduler import FairScheduler, RoundSteps
from broker_trio.remoting.waiters import running_loop
from broker_trio.runtime.pauses.socket_reads import SocketReads
from broker_trio.runtime.seams import Listener
from broker_trio.runtime.tls.seam import HELLO
from broker_trio.runtime.tls.stream import HandshakeTurns

READ_BYTES: Final = 16 << 10
ROUND_S: Final = 0.0015  # Shorter than a broker's, because a call needs more loop iterations.
SWEEP_S: Final = 1.0
SWEPT_A_STEP: Final = 100
LINGER_S: Final = 1.0
ONLY_GRPC: Final = "this port is for gRPC clients; all others connect to a nameserver"
PEER_LEFT: Final = (trio.BrokenResourceError, trio.ClosedResourceError)

log = structlog.get_logger("grpc")


@final
class GrpcSocket:
    """The stream of one connection, and its tasks. Cancelling `scope` closes it."""

    def __init__(self, stream: trio.abc.Stream, nursery: trio.Nursery) -> None:
        self.plain = self.stream = stream
        self.nursery = nursery
        self.scope = nursery.cancel_scope
        self.is_closing = False
        # While a write waits for the client: when the wait began, and the event of its end.
        self.sending: tuple[float, trio.Event] | None = None


@final
class GrpcServer:
    """Serves one listener."""

    def __init__(
        self, tls: TlsNetwork, service: GrpcService, limits: GrpcLimits, stats: ProxyStats
    ) -> None:
        self.connections: dict[GrpcConnection, GrpcSocket] = {}
        self._tls = tls
        self._service = service
        self._limits = limits
        self._stats = stats
        self._now: Callable[[], float] = running_loop().now
        self._per_host = Counter[str]()
        self._turns = HandshakeTurns()  # limits the TLS handshake steps of each loop iteration
        self._scheduler = FairScheduler(RoundSteps(), ROUND_S)
        self._reads = SocketReads(self._scheduler)
        self._unflushed: dict[GrpcConnection, None] = {}  # an ordered set
        self._writer = running_loop().waiter()
        self._logged = LogLimit()
        self._accepting = trio.CancelScope()

    async def serve(self, listener: Listener) -> None:
        """Serve connections until `stop` was called and the last connection has ended."""
        async with trio.open_nursery() as sweeping:
            sweeping.start_soon(self._sweep)
            sweeping.start_soon(self._scheduler.run, name="requests")
            sweeping.start_soon(self._reads.run, name="requests")
            sweeping.start_soon(self._write, name="responses")
            async with trio.open_nursery() as connections:
                with self._accepting:
                    await trio.serve_listeners(self._run, [listener], handler_nursery=connections)
                for connection in self.connections:
                    connection.drain()
            sweeping.cancel_scope.cancel()

    def stop(self) -> None:
        """Accept no further connection, and close each open one when its calls have ended."""
        self._accepting.cancel()

    async def _run(self, stream: trio.abc.Stream) -> None:
        peer: str = getattr(stream, "peer_address", "unknown")
        host = host_of(peer)
        if reason := self._limit_reached(host):
            self._stats.refused[reason] += 1
            self._warn("connection.refused", peer, setting=f"grpc.{reason}_max")
            return
        connection = GrpcConnection(
            peer, self._service, self._limits, self._stats, self._now, self._flush_soon
        )
        async with trio.open_nursery() as nursery:
            socket = self.connections[connection] = GrpcSocket(stream, nursery)
            self._per_host[host] += 1
            self._stats.accepted += 1
            if self._accepting.cancel_called:
                connection.drain()
            try:
                with suppress(*PEER_LEFT):
                    await self._read(connection, socket)
            finally:
                self._remove(connection)

    def _remove(self, connection: GrpcConnection) -> None:
        connection.close()
        self._report_error(connection)
        self.connections.pop(connection).scope.cancel()
        host = host_of(connection.peer_address)
        self._per_host[host] -= 1
        if not self._per_host[host]:
            del self._per_host[host]

    def _limit_reached(self, host: str) -> str | None:
        if len(self.connections) >= self._limits.connections_max:
            return "connections"
        if self._per_host[host] >= self._limits.connections_per_address_max:
            return "connections_per_address"
        return None

    async def _read(self, connection: GrpcConnection, socket: GrpcSocket) -> None:
        """Do the TLS handshake if the client begins one, then read until the client closes.

        `feed` has the shared reader pass each read to `take`, which queues it until the scheduler
        lets this connection decode. `take` returns False to pause the reading: if too many bytes
        are queued, the client is throttled, or it is slow to accept responses. The loop below waits
        for each of these to pass, and then resumes.
        """
        data = await socket.stream.receive_some(READ_BYTES)
        if data.startswith(HELLO):
            socket.stream = await self._tls.accept(socket.plain, bytes(data), self._turns)
            connection.is_tls = True
            data = await socket.stream.receive_some(READ_BYTES)
        turns = GrpcTurns(self._scheduler, connection, self._receive)

        def take(data: bytes) -> bool:
            self._stats.bytes_in += len(data)
            has_room = turns.add(data) < READ_BYTES
            return has_room and connection.pause_s <= 0 and socket.sending is None

        is_open = bool(data)
        take(bytes(data))
        # Reading goes on after we have closed `connection`. Unread bytes would make the kernel
        # reset the socket, and the client could miss our last ones.
        while is_open:
            await turns.wait_until_decoded()
            if (pause_s := connection.pause_s) > 0:
                problem = "it sends only frames that serve no call, such as PINGs or rapid resets"
                self._warn("connection.throttled", connection.peer_address, problem=problem)
                await trio.sleep(pause_s)
            if socket.sending is not None:  # More requests would only add unread responses.
                await socket.sending[1].wait()
            is_open = await self._reads.feed(socket.stream, READ_BYTES, take)
        await turns.wait_until_decoded()  # The last read may confirm delivered messages.

    def _receive(self, connection: GrpcConnection, data: bytes) -> None:
        connection.receive(data)
        self._relieve(connection)

    def _report_error(self, connection: GrpcConnection) -> None:
        if (error := connection.error) is None:
            return
        kind = "too_large" if isinstance(error, TooLarge) else "malformed"
        self._stats.protocol_errors[kind] += 1
        facts = {} if connection.has_spoken else {"hint": ONLY_GRPC}
        self._warn(
            "connection.protocol_error", connection.peer_address, problem=str(error), **facts
        )

    def _flush_soon(self, connection: GrpcConnection) -> None:
        if not self._unflushed:
            self._writer.wake()
        self._unflushed[connection] = None

    async def _write(self) -> None:
        while True:
            while self._unflushed:
                self._flush_all()
            await self._writer.wait()

    def _flush_all(self) -> None:
        connections = self._unflushed
        self._unflushed = {}
        for connection in connections:
            socket = self.connections.get(connection)
            if socket is not None and not socket.is_closing:
                self._relieve(connection)
                if socket.sending is None:
                    self._flush(connection, socket)

    def _flush(self, connection: GrpcConnection, socket: GrpcSocket) -> None:
        """Send a connection's responses with one system call. A task waits for a slow client."""
        data, queued = connection.output()
        self._stats.bytes_out += len(data)
        send_nowait = getattr(socket.stream, "send_nowait", None)
        try:
            sent = send_nowait(data) if data and send_nowait else 0
        except PEER_LEFT:
            socket.scope.cancel()
            return
        if sent < len(data):
            socket.sending = (self._now(), trio.Event())
            rest = memoryview(data)[sent:]
            socket.nursery.start_soon(self._send_rest, connection, socket, rest, queued)
            return
        connection.sent(queued)
        if connection.is_done:
            connection.close()
            socket.is_closing = True
            socket.nursery.start_soon(_close_gently, socket)

    async def _send_rest(
        self, connection: GrpcConnection, socket: GrpcSocket, rest: memoryview, queued: int
    ) -> None:
        assert socket.sending is not None
        try:
            await socket.stream.send_all(rest)
        except PEER_LEFT:
            socket.scope.cancel()
            return
        socket.sending[1].set()
        socket.sending = None
        connection.sent(queued)
        self._flush_soon(connection)

    def _relieve(self, grown: GrpcConnection) -> None:
        """Close the connections with the largest buffers until the limits are kept."""
        limit = self._limits.buffered_bytes_max
        if grown.buffered > limit // 2:
            self._give_up(grown, "too_large")
        while self._stats.buffered_bytes > limit:
            self._give_up(max(self.connections, key=lambda one: one.buffered), "too_large")

    def _give_up(self, connection: GrpcConnection, cause: str) -> None:
        self._stats.protocol_errors[cause] += 1
        peer = connection.peer_address
        self._warn("connection.given_up", peer, cause=cause, bytes=connection.buffered)
        connection.close()
        self.connections[connection].scope.cancel()

    async def _sweep(self) -> None:
        while True:
            await trio.sleep(SWEEP_S)
            for count, (connection, socket) in enumerate(list(self.connections.items()), 1):
                if connection in self.connections and not socket.scope.cancel_called:
                    self._check(connection, socket)
                if not count % SWEPT_A_STEP:
                    await trio.lowlevel.checkpoint()

    def _check(self, connection: GrpcConnection, socket: GrpcSocket) -> None:
        now = self._now()
        if socket.sending is not None and now - socket.sending[0] > self._limits.write_stall_s:
            self._give_up(connection, "stalled")
        elif not connection.is_closed and (cause := connection.overdue(now)):
            self._give_up(connection, cause)
        else:
            self._relieve(connection)

    def _warn(self, event: str, peer: str, **facts: object) -> None:
        if (skipped := self._logged.skipped_before(self._now())) is not None:
            log.warning(event, peer=peer, skipped=skipped, **facts)


async def _close_gently(socket: GrpcSocket) -> None:
    """Let the client close first: unread bytes would cause a reset, which drops our last ones."""
    if isinstance(socket.plain, trio.abc.HalfCloseableStream):
        with suppress(*PEER_LEFT):
            with suppress(trio.BusyResourceError):  # in a handshake
                await socket.plain.send_eof()
            await trio.sleep(LINGER_S)
    socket.scope.cancel()
