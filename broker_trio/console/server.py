"""Runs the console: listens, serves HTTP or HTTPS with Hypercorn, and follows the TLS files."""

import os
import socket
from ssl import SSLContext
from typing import Any, Final, final

import structlog
import trio
from hypercorn.config import Config
from hypercorn.trio import serve

from broker_trio.console.config import ConsoleConfig, check
from broker_trio.console.site import application
from broker_trio.console.visit import Console
from broker_trio.model.addresses import host_of
from broker_trio.model.errors import ConfigError
from broker_trio.model.parse.addresses import split_address
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import Connect
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.host import release_memory
from broker_trio.runtime.network import RealNetwork, resolve
from broker_trio.runtime.tls.openssl import browser_context

HEADER_BYTES_MAX: Final = 64 << 10  # the URL of a search has the offsets of all its queues
UNREAD_MS_MAX: Final = 30_000
TIDY_S: Final = 10.0
AGAIN_S: Final = 0.1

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
    ) -> None:
        if problems := check(config):
            raise ConfigError("\n".join(problems))
        self.address = self.http_address = ""
        self._config, self.tls = config, TlsNetwork(RealNetwork(via=config.via), config.tls)
        self._connect, self._listener = connect or through(self.tls), listener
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
            if hasattr(socket, "TCP_USER_TIMEOUT"):  # Hypercorn waits for ever for a stalled client
                listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, UNREAD_MS_MAX)
            port = listener.getsockname()[1]
            self.address = self.http_address = f"{host_of(self._config.listen)}:{port}"
            async with trio.open_nursery() as nursery:
                console = Console(self._config, self._connect, nursery, port)
                nursery.start_soon(self._serve, application(console), listener)
                nursery.start_soon(self.tls.watch, RealClock())
                nursery.start_soon(self._tidy, console)
                log.info("console.started", url=self.url)
                if self._config.allow_insecure_listen:
                    log.warning("console.insecure", address=self.address)
                task_status.started()
                await stopping.wait()
                nursery.cancel_scope.cancel()

    async def _serve(self, app: Any, listener: socket.socket) -> None:
        """Hypercorn stops at an error in any one connection, so it is started again."""
        while True:
            config = _HypercornConfig(self._context)
            config.bind = [f"fd://{os.dup(listener.fileno())}"]
            try:
                await serve(app, config, mode="asgi")
            except* Exception as errors:  # noqa: BLE001 -- no client may end the process
                log.warning("console.connection_failed", problem=repr(errors))
            await trio.sleep(AGAIN_S)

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


@final
class _HypercornConfig(Config):
    """Hypercorn's settings, with a TLS context whose certificate can be replaced."""

    graceful_timeout = 0.0
    h11_max_incomplete_size = HEADER_BYTES_MAX
    include_server_header = False
    loglevel = "WARNING"

    def __init__(self, context: SSLContext | None) -> None:
        self._context, self.ssl_handshake_timeout = context, 10.0

    @property
    def ssl_enabled(self) -> bool:
        return self._context is not None

    def create_ssl_context(self) -> SSLContext | None:
        return self._context


def _listen(address: str) -> socket.socket:
    ip, port = split_address(resolve(address))
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    try:
        return socket.create_server((ip, port), family=family, dualstack_ipv6=ip == "::")
    except OSError as error:
        text = f"cannot listen on {address}: {os.strerror(error.errno or 0)}"
        raise OSError(error.errno, text) from error
