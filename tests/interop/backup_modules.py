"""Runs the playbooks' modules of backups against real servers."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.interop.pairs import NAME, Pair
from tests.unit.playbooks.playbooks import filters, plugin
from tests.waiting import wait_for

PROGRAM = str(Path(sys.executable).with_name("broker-trio"))
SAVED = {
    "broker_name": NAME, "replica": f"{NAME}/2", "pair": True,
    "settings": "", "cluster": "c", "piece_bytes": 16 << 10, "state": "taken", "base_is_here": True,
}  # fmt: skip


class Ended(Exception):
    """A module has answered."""


class Module:
    """An AnsibleModule that runs our program as it is in this environment."""

    check_mode = False

    def __init__(self, **params: Any) -> None:
        self.params = {"program": PROGRAM, "accept_loss": False, **params}
        self.result: dict[str, Any] = {}
        self.warned: list[str] = []

    def warn(self, text: str) -> None:
        self.warned.append(text)

    def run_command(self, command: list[str], data: str = "", **_: Any) -> tuple[int, str, str]:
        done = subprocess.run(
            command, input=data, capture_output=True, text=True, timeout=60, check=False
        )
        return done.returncode, done.stdout, done.stderr

    def exit_json(self, **result: Any) -> None:
        self.result = result
        raise Ended

    def fail_json(self, **result: Any) -> None:
        raise AssertionError(result)


def play(name: str, monkeypatch: pytest.MonkeyPatch, **params: Any) -> dict[str, Any]:
    """One module's main, as Ansible runs it on a host."""
    library, played = plugin(f"modules/{name}.py"), Module(**params)
    monkeypatch.setattr(library, "AnsibleModule", lambda **_: played)
    with pytest.raises(Ended):
        library.main()
    return played.result


def ran(pair: Pair, *words: str, text: str = "") -> list[str]:
    """Lines of a command that must end well."""
    command = [sys.executable, "-m", "broker_trio", *words, "-n", pair.nameserver.address]
    done = subprocess.run(
        command, input=text, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, (words, done.stdout, done.stderr)
    return done.stdout.splitlines()


def promoted(pair: Pair) -> str:
    """What restore.yml does once it sees that nameservers remember others."""
    master_known = filters().master_state
    addresses = ";".join((pair.a.address, pair.b.address))

    def remembered() -> bool:
        reported = pair.command("pair", "status", NAME, "--replica", addresses, "--json")
        return bool(master_known(reported.stdout, f"{NAME}/1") == "other")

    wait_for(remembered, "the restored one to see that others are remembered")
    words = ("--accept-loss", "--reason", "restored", "--replica", addresses, "--yes", "--json")
    done = pair.command("promote", f"{NAME}/1", *words)
    assert done.returncode == 0, done.stderr
    verdict: str = json.loads(done.stdout)["verdict"]
    return verdict
