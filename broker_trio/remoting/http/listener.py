"""Accepts HTTP connections on Trio, up to a limit, and puts TLS on those that begin with it."""

from collections.abc import Awaitable, Callable, Sequence
from typing import NoReturn, final

import structlog
import trio

from broker_trio.remoting.bridge import TrioByteStream
from broker_trio.remoting.http.connection import (
    RECEIVE_BYTES,
    HttpConnection,
    HttpHandler,
    HttpLimits,
    HttpPeer,
)
from broker_trio.runtime.seams import Listener
from broker_trio.runtime.tls.seam import HELLO
from broker_trio.runtime.tls.stream import HandshakeTurns

AcceptTls = Callable[[trio.abc.Stream, bytes, HandshakeTurns], Awaitable[trio.abc.Stream]]
"""Finishes a handshake that began with these bytes. Raises `trio.BrokenResourceError`."""

log = structlog.get_logger()


@final
class HttpServer:
    """Serves `handler`. HTTP and HTTPS share a port if there is `accept_tls`, unless `tls_only`."""

    def __init__(
        self,
        handler: HttpHandler,
        limits: HttpLimits,
        accept_tls: AcceptTls | None = None,
        *,
        tls_only: bool = False,
    ) -> None:
        self._handler = handler
        self._limits = limits
        self._accept_tls = accept_tls
        self._tls_only = tls_only
        self._turns = HandshakeTurns()
        self._connections = 0
        self._is_full = False

    async def serve(self, listeners: Sequence[Listener]) -> NoReturn:
        """Serve until cancelled, which closes the listeners and cuts running responses."""
        await trio.serve_listeners(self._admit, list(listeners))

    async def _admit(self, stream: trio.abc.Stream) -> None:
        """Trio closes the stream afterwards."""
        was_full = self._is_full
        self._is_full = self._connections >= self._limits.connections_max
        if self._is_full:
            if not was_full:
                log.warning("http.refused", connections=self._connections, limit="connections_max")
            return
        address: str = getattr(stream, "peer_address", "unknown")
        self._connections += 1
        try:
            await self._serve_connection(stream, address)
        except Exception as error:  # noqa: BLE001 -- no client may stop the process
            log.warning("http.connection_failed", peer=address, problem=repr(error))
        finally:
            self._connections -= 1

    async def _serve_connection(self, plain: trio.abc.Stream, address: str) -> None:
        try:
            stream, first = await self._open(plain)
        except (trio.BrokenResourceError, trio.TooSlowError):
            return
        if not first:
            return
        peer = HttpPeer(address, is_tls=stream is not plain)
        connection = HttpConnection(TrioByteStream(stream), peer, self._handler, self._limits)
        await connection.serve(first)
        if connection.is_stalled:
            log.warning("http.answer_not_taken", peer=address, seconds=self._limits.request_s)

    async def _open(self, plain: trio.abc.Stream) -> tuple[trio.abc.Stream, bytes]:
        """The stream to serve, and the first bytes of a request; no bytes if it is not served."""
        with trio.fail_after(self._limits.idle_s):
            first = bytes(await plain.receive_some(RECEIVE_BYTES))
        if not first.startswith(HELLO):
            return plain, b"" if self._tls_only else first
        if self._accept_tls is None:
            return plain, b""
        with trio.fail_after(self._limits.handshake_s):
            secured = await self._accept_tls(plain, first, self._turns)
            return secured, bytes(await secured.receive_some(RECEIVE_BYTES))
