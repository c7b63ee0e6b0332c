"""Runs playbooks by their names in the collection."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from broker_trio.ops.security.inventory import secure_inventory
from tests.unit.playbooks.playbooks import PLAYBOOK_FILES, PLAYBOOKS, ROOT

BOOKS = sorted([*PLAYBOOK_FILES, *PLAYBOOKS.glob("drills/*.yml")])
# With pipelining, Ansible takes the exit code of `false` for that of a module that failed.
NO_SSH = ("-e", "ansible_ssh_executable=/bin/false ansible_pipelining=false")


def name_of(playbook: Path) -> str:
    return ".".join(["broker_trio.cluster", *playbook.relative_to(PLAYBOOKS).with_suffix("").parts])


@pytest.fixture
def mine(tmp_path: Path) -> Path:
    """An inventory as released, with its CA in tls/."""
    shutil.copytree(ROOT / "inventory/example", tmp_path / "mine")
    secure_inventory(tmp_path / "mine")
    return tmp_path / "mine"


def play(
    site_packages: Path, inventory: Path, *words: str, **variables: str
) -> subprocess.CompletedProcess[str]:
    environment = {k: v for k, v in os.environ.items() if not k.startswith("ANSIBLE_")}
    environment |= {"ANSIBLE_COLLECTIONS_PATH": str(site_packages), "LC_ALL": "C.UTF-8"}
    return subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-i", inventory, *words],
        cwd=inventory.parent, env=environment | variables, stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
    )  # fmt: skip
