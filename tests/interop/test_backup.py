"""A pair saved while it serves, lost, and restored as a new store beside nameservers that remember.

What the playbooks `backup` and `restore` do, by their own modules, with processes instead of hosts.
"""

import getpass
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from broker_trio.model.pair import PairState
from tests.interop.pairs import NAME, Pair
from tests.interop.waiting import wait_for
from tests.unit.playbooks.playbooks import filters, plugin

SENT = [f"message {number}" for number in range(300)]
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


def store_ids(pair: Pair) -> set[str]:
    """Who both replicas say that they are."""
    reported = [pair.status(server) for server in (pair.a, pair.b)]
    return {each.kept.store_id for each in reported if each is not None and each.kept is not None}


def test_a_lost_pair_comes_back_as_it_was_saved(
    pair: Pair, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """All that was confirmed then, nothing of later; groups read on; both stores are new ones."""
    ran(pair, "topic", "create", "orders", "--queues", "4")
    a, b = (server.directory / "store" for server in (pair.a, pair.b))
    where = {"nameservers": [pair.nameserver.address], "address": pair.b.address, **SAVED}
    first = tmp_path / f"{NAME}-20260101T000000Z"
    ran(pair, "produce", "orders", "--quiet", text="".join(f"{each}\n" for each in SENT[:200]))
    play("rmq_backup", monkeypatch, data=str(b), folder=str(first), base={}, **where)
    ran(pair, "produce", "orders", "--quiet", text="".join(f"{each}\n" for each in SENT[200:]))
    ran(pair, "consume", "orders", "--group", "billing", "--from-first", "--count", "100")
    before, directory = store_ids(pair), tmp_path / "backup"
    wait_for(lambda: offsets_file(pair).count("billing") > 0, "the slave to have the group's place")
    found = play("rmq_backup", monkeypatch, folder=str(tmp_path), **where | {"state": "latest"})
    taken = play("rmq_backup", monkeypatch, data=str(b), folder=str(directory), **found, **where)
    assert taken["reused"]
    shutil.rmtree(first)
    ran(pair, "produce", "orders", "--quiet", text="too late\n")
    for server, data in ((pair.a, a), (pair.b, b)):
        server.stop(kill=True)
        shutil.rmtree(data)
        data.mkdir()
    play("rmq_backup", monkeypatch, folder=str(directory), state="verified")
    master = {
        "folder": str(directory),
        "digest": "",
        "owner": getpass.getuser(),
        "state": "restored",
    }
    restored = play("rmq_restore", monkeypatch, data=str(a), **master)
    assert restored["end"] == taken["manifest"]["end"]
    pair.a.start()
    pair.b.start()
    assert promoted(pair) == "done"
    pair.wait_healthy()
    assert not before & store_ids(pair)
    read = ran(pair, "consume", "orders", "--group", "fresh", "--from-first")
    assert sorted(read) == sorted(SENT)
    assert 200 <= len(ran(pair, "consume", "orders", "--group", "billing")) <= len(SENT)
    ran(pair, "produce", "orders", "--quiet", text="and on\n")


def test_schedule_copies_the_slave_or_a_master_without_one(pair: Pair, tmp_path: Path) -> None:
    def take(server: Any) -> Any:
        words = ["backup", "take", "--config=config.toml", f"--to={tmp_path}/saved", "--keep=1"]
        command = [PROGRAM, *words, "-n", pair.nameserver.address, "--json"]
        variables = os.environ | server.environment
        printed = subprocess.check_output(command, cwd=server.directory, env=variables, timeout=120)
        return json.loads(printed)["backup"]

    ran(pair, "produce", "orders", "--quiet", text="one\n")
    assert take(pair.a) is None
    assert take(pair.b)["end"] == pair.log_end(pair.a)
    pair.b.stop()
    wait_for(lambda: pair.status(pair.a).state is PairState.MASTER, "the master's lease")
    assert [Path(take(pair.a)["directory"])] == list((tmp_path / "saved").iterdir())


def test_second_pair_with_the_same_names_gets_neither_directory_nor_messages(
    pair: Pair, tmp_path: Path
) -> None:
    saved = tmp_path / "saved"

    def take(owner: Pair, server: Any) -> "subprocess.CompletedProcess[str]":
        words = ["backup", "take", "--config=config.toml", f"--to={saved}"]
        return subprocess.run(
            [PROGRAM, *words, "-n", owner.nameserver.address],
            cwd=server.directory, env=os.environ | server.environment,
            capture_output=True, text=True, timeout=120, check=False,
        )  # fmt: skip

    other = Pair(tmp_path / "other").start()
    try:
        ran(pair, "produce", "orders", "--quiet", text="one\n")
        for server in (pair.b, pair.a):
            done = take(pair, server)
            assert done.returncode == 0, done.stderr
            assert "another cluster" not in done.stderr
        replay = ("topic", "replay", "orders", "--backups", str(saved), "--dry-run")
        assert "its store" not in str(ran(pair, *replay))
        for done in (take(other, other.b), other.command(*replay)):
            assert done.returncode == 3, done.stdout + done.stderr
            assert "another cluster named" in done.stderr
    finally:
        other.stop()


def offsets_file(pair: Pair) -> str:
    """The slave's file of consumer offsets."""
    file = pair.b.directory / "store/config/consumerOffset.json"
    return file.read_text() if file.exists() else ""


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
