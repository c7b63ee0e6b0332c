"""`ansible-playbook` as the docs call it: with our ansible.cfg and an inventory directory."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from broker_trio.ops.security.inventory import secure_inventory
from tests.unit.ops.playbooks import PLAYBOOKS, ROOT

ON_CONTROLLER = """
- hosts: all
  gather_facts: false
  tasks:
    - ansible.builtin.debug:
        msg: "{{ word | default('no word') }}"
"""


@pytest.fixture
def mine(tmp_path: Path) -> Path:
    """A secured copy of the example inventory."""
    shutil.copytree(ROOT / "inventory/example", tmp_path / "mine")
    secure_inventory(tmp_path / "mine")
    return tmp_path / "mine"


def play(folder: Path, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run a playbook that connects to no host."""
    (folder / "play.yml").write_text(ON_CONTROLLER)
    return subprocess.run(
        [sys.executable, "-m", "ansible.cli.playbook", *arguments, "play.yml"],
        env={**os.environ, "ANSIBLE_CONFIG": str(PLAYBOOKS / "ansible.cfg")},
        cwd=folder,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )


def test_secured_inventory_directory_is_parsed(mine: Path) -> None:
    """The CA, the next CA and an operator's own certificates are not taken for lists of hosts."""
    secure_inventory(mine, next_ca=True)
    for name in ("certs/ns1.pem", "certs/ns1-key", "pki/next/ca.key", "pki/ca.pem", "admin.secret"):
        (mine / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(mine / "tls/ca.key", mine / name)
    done = play(mine.parent, "-i", mine, "--list-hosts")
    assert done.returncode == 0, done.stderr
    assert "ns1" in done.stdout


def test_broken_file_in_inventory_directory_ends_the_run(mine: Path) -> None:
    """A run never goes on with the hosts of the other files."""
    (mine / "more.yml").write_text("brokers:\n  hosts: [\n")
    done = play(mine.parent, "-i", mine, "--list-hosts")
    assert done.returncode != 0
    assert "more.yml" in done.stderr
