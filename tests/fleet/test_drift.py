"""The documented command tells by its exit code whether the hosts differ from the inventory."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.fleet.controller import ROOT, operator_environment
from tests.fleet.plays import PLAY_SECONDS
from tests.fleet.small_cluster import Small

pytestmark = pytest.mark.fleet
CONFIG = "/etc/broker-trio/nameserver.toml"


def type_the_command(fleet: Small, directory: Path, code: int) -> list[str]:
    """The lines after the recap, in a directory without an ansible.cfg."""
    page = (ROOT / "docs/operating/playbooks.md").read_text()
    (command,) = re.findall(r"(?m)^ansible-playbook .*\.drift .*$", page)
    mine = directory / "inventory/mine"
    if not mine.exists():
        mine.parent.mkdir()
        mine.symlink_to(fleet.inventory())
    environment = operator_environment() | {"ANSIBLE_HOME": str(directory / "ansible")}
    environment["PATH"] = f"{Path(fleet.cli).parent}:{environment['PATH']}"
    done = subprocess.run(
        ["sh", "-c", command], cwd=directory, env=environment, stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=PLAY_SECONDS, check=False,
    )  # fmt: skip
    assert done.returncode == code, done.stdout[-4000:] + done.stderr[-1000:]
    return done.stdout.rpartition("\n\n")[2].splitlines()


def test_work_by_hand_differs_until_site_corrects_it(small: Small, tmp_path: Path) -> None:
    same = ["same: the playbook site would change nothing"]
    assert type_the_command(small, tmp_path, 0) == same
    original = small.lab.execute("ns1", "cat", CONFIG).stdout
    small.lab.execute("ns1", "sed", "-i", "s/^log_json.*/log_json = false/", CONFIG)
    small.lab.execute("ns1", "rm", "/usr/local/bin/broker-trio")
    small.lab.execute("ns1", "systemctl", "stop", "broker-trio-proxy")
    before = small.traces()
    assert type_the_command(small, tmp_path, 20) == [
        "ns1 differs: runtime : Link broker-trio into the path",
        "ns1 differs: nameserver : Render configuration",
        "ns1 differs: grpc_proxy : Start the server, or restart it if its files have changed",
        "differs: the playbook site would correct the above",
    ]
    assert "run it with --check" in small.play("drift", good=False).failures
    assert small.traces() == before
    small.play("site")
    assert small.lab.execute("ns1", "cat", CONFIG).stdout == original
    assert type_the_command(small, tmp_path, 0) == same


def test_host_that_is_down_is_neither_same_nor_different(small: Small, tmp_path: Path) -> None:
    slave = small.slave()
    small.lab.power_off(slave)
    assert f"{slave} is unreachable" in type_the_command(small, tmp_path, 2)
