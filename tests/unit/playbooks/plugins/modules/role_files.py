"""Runs the module that writes a role's files on a directory."""

import grp
import os
import pwd
import subprocess
from pathlib import Path
from typing import Any

from tests.unit.playbooks.modules import run
from tests.unit.playbooks.playbooks import FakeModule

USER, GROUP = pwd.getpwuid(os.geteuid()).pw_name, grp.getgrgid(os.getegid()).gr_name


class Files(FakeModule):
    """An AnsibleModule in a directory: commands really run."""

    def __init__(self, *, check_mode: bool = False, **params: Any) -> None:
        empty: dict[str, Any] = {"user": None, "folders": [], "files": [], "apply": []}
        self.params, self.check_mode = {**empty, **params}, check_mode

    def run_command(self, command: list[str]) -> tuple[int, str, str]:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout, done.stderr


def bring(**params: Any) -> dict[str, Any]:
    return run("rmq_files", Files(**params))


def directory(path: Path) -> dict[str, str]:
    return {"path": str(path), "owner": USER, "group": GROUP, "mode": "0750"}
