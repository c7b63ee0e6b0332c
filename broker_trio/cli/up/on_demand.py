"""Holds the ports of the console and the proxy for `up`, and starts each at its first connection.

So a server that nobody uses costs no memory and no start time. If one dies, the next connection
starts it again, and the rest of the cluster keeps running.
"""

import json
import socket
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

import trio

from broker_trio.cli.up import ports
from broker_trio.cli.up.plan import SETTING, UpPlan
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
    def _list_own_settings(self, port: int) -> list[str]:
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
        lines = [
            "# Written by `broker-trio up`: changes here are lost.",
            f"listen = {json.dumps(f'{hosts.listen}:{port}')}",
            f"nameservers = {json.dumps([one.address for one in plan.nameservers])}",
            f"allow_insecure_listen = {json.dumps(hosts.is_exposed and plan.secure is None)}",
        ]
        return "\n".join(lines + self._list_own_settings(port))

    def _hosts(self) -> tuple[str, str]:
        """The advertised host and the local one, as TOML."""
        hosts = self._plan.hosts
        return json.dumps(hosts.advertised.strip("[]")), json.dumps(hosts.local.strip("[]"))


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

    def _list_own_settings(self, port: int) -> list[str]:
        (advertised, local), secure = self._hosts(), self._plan.secure
        return [
            f"hosts = [{advertised}]",
            f"via = {{ {advertised} = {local} }}",
            f"drills = {json.dumps(str(user_directory(self._environ, 'DATA') / 'drills'))}",
            "",
            *(secure.toml_lines(with_secret=False) if secure else []),
        ]


@final
class UpProxy(OnDemand):
    """The gRPC proxy."""

    def __init__(self, plan: UpPlan, environ: dict[str, str]) -> None:
        super().__init__("proxy", plan.proxy_port, plan, environ)
        self._environ = {k.replace(PROXY_SETTING, SETTING, 1): v for k, v in self._environ.items()}

    def _options(self, descriptor: int) -> list[str]:
        return ["--child", "--socket", str(descriptor)]

    def _list_own_settings(self, port: int) -> list[str]:
        (advertised, local), secure, host = (
            self._hosts(),
            self._plan.secure,
            self._plan.hosts.listen,
        )
        has_usual_ports = port == self._port and ports.is_free(port + 2, host)
        http_port = port + 2 if has_usual_ports else 0
        return [
            f"name = {json.dumps(self.address)}",
            f"connect_via = {{ {advertised} = {local} }}",
            "",
            "[http]",
            f"address = {json.dumps(f'{host}:{http_port}')}",
            "",
            *(secure.toml_lines() if secure else []),
        ]


def _refuse_waiting(listener: socket.socket) -> None:
    listener.setblocking(False)
    while True:
        try:
            listener.accept()[0].close()
        except OSError:
            return
