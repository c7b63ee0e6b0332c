"""Holds the ports of the console and the proxy for `up`, and starts each at its first connection.

So a server that nobody uses costs no memory and no start time. If one dies, the next connection
starts it again, and the rest of the cluster keeps running.
"""

import socket
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

import tomli_w
import trio

from broker_trio.cli.up import ports
from broker_trio.cli.up.plan import CONFIG_HEADER, SETTING, UpPlan
from broker_trio.ops.user_directories import user_directory
from broker_trio.runtime.children import start_server

AGAIN_S: Final = 1.0
PROXY_SETTING: Final = "BROKER_TRIO_PROXY__"


class OnDemand(ABC):
    """A server that starts at its first connection. `serve` sets `address`."""

    def __init__(self, kind: str, port: int, plan: UpPlan, environ: dict[str, str]) -> None:
        self.address = ""
        self._kind = kind
        self._port = port
        self._plan = plan
        self._environ = {k: v for k, v in environ.items() if not k.startswith(SETTING)}
        self._directory = plan.nameservers[0].directory.with_name(kind)

    @abstractmethod
    def _options(self, descriptor: int) -> list[str]:
        """The options that hand over the listening socket."""

    @abstractmethod
    def _own_settings(self, port: int) -> dict[str, object]:
        """The rest of its configuration file."""

    async def serve(
        self,
        died: Callable[[str, int, Path], None],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Run until cancelled.

        `died` gets the kind, exit code and log of a process that has exited.
        """
        with self._listen() as listener:
            self.address = f"{self._plan.hosts.advertised}:{listener.getsockname()[1]}"
            task_status.started()
            while True:
                await trio.lowlevel.wait_readable(listener)
                exit_code = await self._run(listener)
                _refuse_waiting(listener)  # or one that cannot start would be started for ever
                died(self._kind, exit_code, self._directory / "log")
                await trio.sleep(AGAIN_S)

    def _listen(self) -> socket.socket:
        host = self._plan.hosts.listen.strip("[]")
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            return socket.create_server((host, self._port), family=family, backlog=1_024)
        except OSError:  # taken: the cluster matters more than the usual port
            return socket.create_server((host, 0), family=family, backlog=1_024)

    async def _run(self, listener: socket.socket) -> int:
        self._directory.mkdir(exist_ok=True)
        config = self._directory / "config.toml"
        config.write_text(self._toml(listener.getsockname()[1]))
        command = [sys.executable, "-m", "broker_trio", self._kind, "--config", str(config)]
        command += self._options(listener.fileno())
        with (self._directory / "log").open("ab") as log:
            child = await start_server(
                command, self._environ, log=log, pass_fds=[listener.fileno()]
            )
        try:
            return await child.follow(lambda _ready_line: None)
        finally:
            await child.kill()  # it has nothing to save

    def _toml(self, port: int) -> str:
        plan = self._plan
        hosts = self._plan.hosts
        settings = {
            "listen": f"{hosts.listen}:{port}",
            "nameservers": [one.address for one in plan.nameservers],
            "allow_insecure_listen": hosts.is_exposed and plan.secure is None,
            **self._own_settings(port),
        }
        return CONFIG_HEADER + tomli_w.dumps(settings)

    def _hosts(self) -> tuple[str, str]:
        """The advertised host and the local one, without the brackets of IPv6."""
        hosts = self._plan.hosts
        return hosts.advertised.strip("[]"), hosts.local.strip("[]")


@final
class UpConsole(OnDemand):
    """The console."""

    def __init__(self, plan: UpPlan, environ: dict[str, str]) -> None:
        super().__init__("console", plan.console_port, plan, environ)

    @property
    def url(self) -> str:
        return f"{'http' if self._plan.secure is None else 'https'}://{self.address}"

    def _options(self, descriptor: int) -> list[str]:
        return ["--child", str(descriptor)]

    def _own_settings(self, port: int) -> dict[str, object]:
        advertised, local = self._hosts()
        secure = self._plan.secure
        return {
            "hosts": [advertised],
            "via": {advertised: local},
            "drills": str(user_directory(self._environ, "DATA") / "drills"),
            **(secure.sections(with_secret=False) if secure else {}),
        }


@final
class UpProxy(OnDemand):
    """The gRPC proxy."""

    def __init__(self, plan: UpPlan, environ: dict[str, str]) -> None:
        super().__init__("proxy", plan.proxy_port, plan, environ)
        self._environ = {k.replace(PROXY_SETTING, SETTING, 1): v for k, v in self._environ.items()}

    def _options(self, descriptor: int) -> list[str]:
        return ["--child", "--socket", str(descriptor)]

    def _own_settings(self, port: int) -> dict[str, object]:
        advertised, local = self._hosts()
        secure = self._plan.secure
        host = self._plan.hosts.listen
        has_usual_ports = port == self._port and ports.is_free(port + 2, host)
        http_port = port + 2 if has_usual_ports else 0
        return {
            "name": self.address,
            "connect_via": {advertised: local},
            "http": {"address": f"{host}:{http_port}"},
            **(secure.sections() if secure else {}),
        }


def _refuse_waiting(listener: socket.socket) -> None:
    listener.setblocking(False)
    while True:
        try:
            listener.accept()[0].close()
        except OSError:
            return
