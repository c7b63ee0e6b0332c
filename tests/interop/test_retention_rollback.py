"""Live settings survive a rollback, and each release's commands work at the other's broker."""

import json
import os
import subprocess
from pathlib import Path

from broker_trio import __version__
from tests.install.environments import ALONE
from tests.interop.command_runs import run
from tests.releases import PREVIOUS_VERSION, python_with, running

CONFIG = ("cluster", "config", "broker-a")


def retention_of(nameserver: str) -> str:
    return json.loads(run(nameserver, *CONFIG, "--json"))["fileReservedTime"]


def run_previous(nameserver: str, *words: str) -> None:
    command = [python_with(PREVIOUS_VERSION), "-P", "-m", "broker_trio", *words, "-n", nameserver]
    subprocess.run(command, env=os.environ | ALONE, check=True, timeout=120)


def test_retention_is_kept_and_changed_across_a_rollback(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running(__version__, data) as new:
        run_previous(new.nameserver, *CONFIG, "--set", "retention_hours=7d")
    with running(PREVIOUS_VERSION, data) as old:
        assert retention_of(old.nameserver) == "168"
        run(old.nameserver, *CONFIG, "--set", "retention_hours=5")
    with running(__version__, data) as new:
        assert retention_of(new.nameserver) == "5"
