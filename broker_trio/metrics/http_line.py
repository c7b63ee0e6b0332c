"""Wraps an HTTP client's connection for Hypercorn, and closes it when the client is too slow.

    silence ──first byte──▶ request ──▶ answer, taken by the client ──▶ silence …
     idle_s                  request_s   request_s                       idle_s

Hypercorn sends under a shield, so that no cancel ends a send to a client that does not read. It
also keeps a connection whose client has left for as long as an idle one. So every timeout here
closes the whole connection.
"""

from typing import NamedTuple, final

import structlog
import trio

from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.tls.seam import HELLO
from broker_trio.runtime.tls.stream import HandshakeTurns

log = structlog.get_logger()


class HttpLimits(NamedTuple):
    """Limits of HTTP connections.

    Prometheus closes its connections after 300 s of silence. `idle_s` is longer, so that no scrape
    ever meets a connection that is being closed here, whatever `scrape_interval` is.
    """

    connections_max: int = 256
    request_s: float = 60.0
    idle_s: float = 330.0
    handshake_s: float = 10.0  # from the first byte of TLS to the first byte of a request


class _Unnamed:
    """Stands for a socket, which Hypercorn asks for two addresses that no page shows."""

    family = -1

    def getpeername(self) -> None:
        """No address."""

    def getsockname(self) -> None:
        """No address."""


@final
class HttpLine:
    """A client's connection. It must be served inside `scope`, which its deadlines cancel."""

    def __init__(
        self,
        stream: trio.abc.Stream,
        limits: HttpLimits,
        tls: TlsNetwork | None,
        turns: HandshakeTurns,
    ) -> None:
        """`turns` are shared by the handshakes of one listener."""
        self.peer_address: str = getattr(stream, "peer_address", "unknown")
        self.is_tls = False
        self._stream, self._limits, self._tls, self._turns = stream, limits, tls, turns
        self._is_new = True
        self._is_asking = False
        self.socket = _Unnamed()
        self.scope = trio.CancelScope(deadline=trio.current_time() + limits.idle_s)

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive a part of a request; the connection ends if no more can come."""
        try:
            data = bytes(await self._stream.receive_some(max_bytes))
            was_new, self._is_new = self._is_new, False
            if was_new and data.startswith(HELLO):
                data = await self._secure(data)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            data = b""
        if not data:
            self.scope.cancel()
            await trio.lowlevel.checkpoint()
        if not self._is_asking:
            self._is_asking = True
            self.scope.deadline = trio.current_time() + self._limits.request_s
        return data

    async def _secure(self, first: bytes) -> bytes:
        """Do the handshake and return the first bytes of a request; none if TLS is disabled."""
        if self._tls is None or not self._tls.settings.is_on:
            return b""
        self.scope.deadline = trio.current_time() + self._limits.handshake_s
        self._stream = await self._tls.accept(self._stream, first, self._turns)
        self.is_tls = True
        return await self._stream.receive_some()

    @property
    def needs_tls(self) -> bool:
        """Whether this is plaintext that `[tls]` does not allow."""
        tls = self._tls
        return not (self.is_tls or tls is None or tls.settings.allows_plaintext(self.peer_address))

    async def send_all(self, data: bytes) -> None:
        """Send a part of an answer; close the connection if the client does not read it in time."""
        with trio.move_on_after(self._limits.request_s):
            await self._stream.send_all(data)
            self._is_asking = False
            self.scope.deadline = trio.current_time() + self._limits.idle_s
            return
        log.warning("http.answer_not_taken", peer=self.peer_address, seconds=self._limits.request_s)
        self.scope.cancel()
        await self.aclose()
        raise trio.BrokenResourceError("the client does not read its response")

    async def aclose(self) -> None:
        """Close at once, also during a `send_all`."""
        with trio.CancelScope(shield=True):
            await trio.aclose_forcefully(self._stream)
