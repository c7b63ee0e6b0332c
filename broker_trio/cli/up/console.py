"""Holds the console's port for `up`, and starts the console when a browser connects to it.

So a cluster that nobody looks at pays nothing for it. A console that dies is started again by the
next connection, and never stops the cluster.
"""

import json
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

import trio

from broker_trio.cli.up.plan import SETTING, UpPlan
from broker_trio.ops.user_folders import user_folder

AGAIN_S: Final = 1.0


@final
class UpConsole:
    """The console of one cluster. `url` is set once `serve` has started."""

    def __init__(self, plan: UpPlan, environ: dict[str, str]) -> None:
        self.url, self._plan = "", plan
        self._environ = {k: v for k, v in environ.items() if not k.startswith(SETTING)}
        self._folder = plan.nameservers[0].folder.with_name("console")

    async def serve(
        self,
        died: Callable[[int, Path], None],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Run until cancelled. `died` gets the exit code and the log of a console that ended."""
        with self._listen() as listener:
            scheme = "http" if self._plan.secure is None else "https"
            self.url = f"{scheme}://{self._plan.hosts.advertised}:{listener.getsockname()[1]}"
            task_status.started()
            while True:
                await trio.lowlevel.wait_readable(listener)
                exit_code = await self._run(listener)
                _refuse_waiting(listener)  # or one that cannot start would be started for ever
                died(exit_code, self._folder / "log")
                await trio.sleep(AGAIN_S)

    def _listen(self) -> socket.socket:
        host = self._plan.hosts.listen.strip("[]")
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            return socket.create_server((host, self._plan.console_port), family=family)
        except OSError:  # taken: the cluster matters more than the console's usual port
            return socket.create_server((host, 0), family=family)

    async def _run(self, listener: socket.socket) -> int:
        self._folder.mkdir(exist_ok=True)
        config = self._folder / "config.toml"
        config.write_text(self._toml(listener.getsockname()[1]))
        command = [sys.executable, "-m", "broker_trio", "console", "--config", str(config)]
        with (self._folder / "log").open("ab") as log:
            process = await trio.lowlevel.open_process(
                [*command, "--child", str(listener.fileno())],
                stdin=subprocess.PIPE,  # it stops at the end of this, as the other children do
                stdout=subprocess.DEVNULL,
                stderr=log,
                env=self._environ,
                pass_fds=[listener.fileno()],
                start_new_session=True,
            )
        try:
            return await process.wait()
        finally:
            process.kill()  # it has nothing to save
            with trio.CancelScope(shield=True):
                await process.wait()
                await process.stdin.aclose()  # type: ignore[union-attr]

    def _toml(self, port: int) -> str:
        plan, hosts = self._plan, self._plan.hosts
        advertised, local = (json.dumps(one.strip("[]")) for one in (hosts.advertised, hosts.local))
        lines = [
            "# Written by `broker-trio up`: changes here are lost.",
            f"listen = {json.dumps(f'{hosts.listen}:{port}')}",
            f"nameservers = {json.dumps([one.address for one in plan.nameservers])}",
            f"hosts = [{advertised}]",
            f"via = {{ {advertised} = {local} }}",
            f"drills = {json.dumps(str(user_folder(self._environ, 'DATA') / 'drills'))}",
            f"allow_insecure_listen = {json.dumps(hosts.is_exposed and plan.secure is None)}",
            "",
        ]
        return "\n".join(lines + (plan.secure.toml_lines(with_secret=False) if plan.secure else []))


def _refuse_waiting(listener: socket.socket) -> None:
    listener.setblocking(False)
    while True:
        try:
            listener.accept()[0].close()
        except OSError:
            return
