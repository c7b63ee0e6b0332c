"""Lets an action run a shell command on its host.

A module costs a host about ten times the CPU time of a shell, because its Python compiles Ansible's
library at each start. The command is on the host's list of processes, so it must have no secret.
"""

from typing import Any

from ansible.plugins.action import normal, raw  # type: ignore[import-untyped]


class ShellAction(normal.ActionModule):  # type: ignore[misc]
    """An action whose `run` runs the module of its name, and that has `run_shell` too."""

    def __init__(self, task: Any, *arguments: Any, **options: Any) -> None:
        super().__init__(task, *arguments, **options)
        self.raw_task = task.copy()
        self.raw_task.environment = []
        self.raw_task.check_mode = False
        self.raw = raw.ActionModule(self.raw_task, *arguments, **options)

    def run_shell(self, command: str) -> dict[str, Any]:
        """Return `rc`, `stdout` and `stderr`, also in check mode. Raises `AnsibleError`."""
        self.raw_task.args = {"_raw_params": command}
        return dict(self.raw.run())
