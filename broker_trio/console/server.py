"""Runs the console: listens, serves HTTP or HTTPS, and reloads renewed certificates."""

import os
import socket
from typing import Final, final

import structlog
import trio

from broker_trio.console.config import ConsoleConfig, check
from broker_trio.console.front import FORM_BYTES_MAX, FORM_S_MAX
from broker_trio.console.site import application
from broker_trio.console.visit import Console
from broker_trio.model.addresses import host_of
from broker_trio.model.errors import ConfigError
from broker_trio.model.parse.addresses import split_address
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import Connect
from broker_trio.remoting.http.connection import HttpLimits
from broker_trio.remoting.http.listener import HttpServer
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.config_file import (
    ConfigFile,
)
from broker_trio.runtime.host import release_memory
from broker_trio.runtime.network import BACKLOG, RealNetwork, TcpListener, resolve
from broker_trio.runtime.tls.openssl import OpenSslSession, browser_context
from broker_trio.runtime.tls.stream import HandshakeTurns, TlsStream

LIMITS: Final = HttpLimits(
    connections_max=4_096,
    connections_per_address_max=2_048,  # behind a reverse proxy, all users have one address
    idle_s=5.0,
    head_bytes_max=64 << 10,  # the URL of a search has the offsets of all its queues
    head_s=5.0,
    body_bytes_max=FORM_BYTES_MAX,
    body_s=FORM_S_MAX,
)
UNREAD_MS_MAX: Final = 30_000
TIDY_S: Final = 10.0

log = structlog.get_logger("console")


@final
class ConsoleApp:
    """The console as a server. Once started, `address` is the one that it listens on.

    `connect` opens connections to the cluster, by default as `[tls]` says. `listener` is a
    socket that is bound to `listen` already. Raises `ConfigError`.
    """

    def __init__(
        self,
        config: ConsoleConfig,
        connect: Connect | None = None,
        listener: socket.socket | None = None,
        config_file: ConfigFile[ConsoleConfig] | None = None,
    ) -> None:
        if problems := check(config):
            raise ConfigError("\n".join(problems))
        self.address = self.http_address = ""
        self._config = config
        self._config_file = config_file
        self.tls = TlsNetwork(RealNetwork(via=config.via), config.tls)
        self._connect = connect or through(self.tls)
        self._listener = listener
        self._context = browser_context(config.tls) if config.tls.is_on else None
        self._known = self.tls.known()

    @property
    def url(self) -> str:
        return f"{'https' if self._context else 'http'}://{self.address}"

    async def run(
        self, stopping: trio.Event, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Serve until `stopping` is set. Raises `OSError` if the address is taken."""
        with self._listener or _listen(self._config.listen) as listener:
            if hasattr(
                socket, "TCP_USER_TIMEOUT"
            ):  # A stalled browser must not hold `Console.readers` for long.
                listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, UNREAD_MS_MAX)
            listener.listen(BACKLOG)
            port = listener.getsockname()[1]
            self.address = self.http_address = f"{host_of(self._config.listen)}:{port}"
            async with trio.open_nursery() as nursery:
                console = Console(self._config, self._connect, nursery, port, self._config_file)
                console.follower.start(nursery)
                nursery.start_soon(self._serve, console, listener)
                nursery.start_soon(self.tls.watch, RealClock())
                nursery.start_soon(self._tidy, console)
                log.info("console.started", url=self.url)
                if self._config.allow_insecure_listen:
                    log.warning("console.insecure", address=self.address)
                task_status.started()
                await stopping.wait()
                nursery.cancel_scope.cancel()

    async def _serve(self, console: Console, listener: socket.socket) -> None:
        is_https = self._context is not None
        accept_tls = self._accept_tls if is_https else None
        server = HttpServer(application(console).handle, LIMITS, accept_tls, tls_only=is_https)
        await server.serve([TcpListener(trio.socket.from_stdlib_socket(listener))])

    async def _accept_tls(
        self, plain: trio.abc.Stream, first: bytes, turns: HandshakeTurns
    ) -> TlsStream:
        """Implements `AcceptTls`. Unlike the cluster's clients, browsers show no certificate."""
        assert self._context is not None
        stream = TlsStream(plain, OpenSslSession(self._context, is_server=True))
        try:
            await stream.handshake(first, turns)
        except OSError as error:
            raise trio.BrokenResourceError(str(error)) from error
        return stream

    async def _tidy(self, console: Console) -> None:
        while True:
            await trio.sleep(TIDY_S)
            self.renew_certificate()
            console.sessions.expire(trio.current_time())
            release_memory()

    def renew_certificate(self) -> None:
        """Give browsers the certificate that `tls` has accepted, if that is a new one."""
        if self._context is None or self.tls.known() == self._known:
            return
        self.tls.reload()  # a load that fails halfway would leave the context without a key
        if self.tls.is_current:
            self._context.load_cert_chain(self._config.tls.certificate_file)
            self._known = self.tls.known()


def _listen(address: str) -> socket.socket:
    ip, port = split_address(resolve(address))
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    try:
        return socket.create_server((ip, port), family=family, dualstack_ipv6=ip == "::")
    except OSError as error:
        text = f"cannot listen on {address}: {os.strerror(error.errno or 0)}"
        raise OSError(error.errno, text) from error
