"""Tells the progress callback about a run, and keeps what it prints."""

import types
from pathlib import Path
from typing import Any

from tests.unit.playbooks.playbooks import plugin

progress = plugin("callback/progress.py")


class Screen:
    """Ansible's display: what it was told to show."""

    def __init__(self, verbosity: int = 0) -> None:
        self.verbosity, self.lines = verbosity, list[str]()

    def banner(self, text: str) -> None:
        self.lines.append(text)

    def display(self, text: str, **_: Any) -> None:
        self.lines.append(text)


class Run:
    """A callback, told what a run tells it."""

    def __init__(self, *, skips: bool = False) -> None:
        self.callback, self.screen = progress.CallbackModule(), Screen()
        self.callback._display = self.callback.display = self.screen
        self.callback._plugin_options = {
            "display_skipped_hosts": skips,
            "display_ok_hosts": True,
            "check_mode_markers": False,
        }
        self.task: Any = None

    def play(self, name: str, directory: Path = Path("/mine")) -> None:
        reported = types.SimpleNamespace(
            get_name=lambda: name, get_search_path=lambda: [str(directory)], check_mode=False,
            strategy="linear",
        )  # fmt: skip
        self.callback.v2_playbook_on_play_start(reported)

    def begins(
        self, name: str, action: str = "set_fact", *, when: str = "", loop: Any = None
    ) -> None:
        self.task = types.SimpleNamespace(
            get_name=lambda: name, _uuid=object(), action=action, when=[when] if when else [],
            loop=loop, no_log=False, check_mode=False, args={}, delegate_to=None, tags=[],
            ignore_errors=False, ignore_unreachable=False,
        )  # fmt: skip
        self.callback.v2_playbook_on_task_start(self.task, is_conditional=bool(when))

    def result(self, **reported: Any) -> Any:
        host = types.SimpleNamespace(get_name=lambda: "a0")
        return types.SimpleNamespace(host=host, task=self.task, result=reported)

    def skips(self) -> None:
        self.callback.v2_runner_on_skipped(self.result(skipped=True))

    def does(self) -> None:
        self.callback.v2_runner_on_ok(self.result(changed=True))
