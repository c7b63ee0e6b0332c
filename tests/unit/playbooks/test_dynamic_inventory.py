"""The section on dynamic inventories, up to where preflight finds that it has no hosts."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from broker_trio.ops.security.inventory import secure_inventory
from tests.unit.playbooks.playbooks import ROOT

pytestmark = pytest.mark.slow
PAGE = (ROOT / "docs/operating/team.md").read_text().partition("\n## Dynamic inventories")[2]
PLAYBOOK, EXTRA_VARIABLES = re.findall(r"(?s)```yaml\n(.*?)```", PAGE)
ANSIBLE_COMMAND, RUNNER_COMMAND = re.findall(r"(?s)```sh\n(.*?)```", PAGE)
WITH_RUNNER = "uv tool run --quiet --from ansible-runner==2.4.3 "


def run(command: str, directory: Path) -> str:
    environment = {k: v for k, v in os.environ.items() if not k.startswith("ANSIBLE_")} | {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "LC_ALL": "C.UTF-8",
        "ANSIBLE_SSH_EXECUTABLE": "/bin/false",
    }
    done = subprocess.run(
        ["sh", "-c", command], cwd=directory, env=environment, stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
    )  # fmt: skip
    return " ".join(done.stdout.split())


@pytest.fixture
def job(tmp_path: Path) -> Path:
    """The page's directories, with a script that prints the example inventory."""
    job = tmp_path / "job"
    mine = shutil.copytree(ROOT / "inventory/example", job / "project/inventory/mine")
    (mine / "group_vars/all/tls.yml").write_text("tls_ca: .tls\n")
    secure_inventory(mine)
    run("ansible-inventory -i project/inventory/mine --list --export --output hosts.json", job)
    (job / "inventory").mkdir()
    (job / "inventory/hosts").write_text(f"#!/bin/sh\ncat '{job}/hosts.json'\n")
    (job / "inventory/hosts").chmod(0o755)
    (job / "project/deploy.yml").write_text(PLAYBOOK)
    return job


def test_script_in_the_inventorys_directory_finds_the_ca(job: Path) -> None:
    (job / "project/inventory/mine/hosts.yml").unlink()
    shutil.move(job / "inventory/hosts", job / "project/inventory/mine")
    output = run(ANSIBLE_COMMAND, job / "project")
    assert ("cannot gather facts" in output, "ca.pem" in output) == (True, False), output


@pytest.mark.skipif(not shutil.which("uv"), reason="uv installs ansible-runner")
def test_script_outside_the_project_is_told_of_tls_ca(job: Path) -> None:
    output = run(WITH_RUNNER + RUNNER_COMMAND, job.parent)
    assert f"no {job}/inventory/.tls/ca.pem" in output
    assert "set tls_ca to its absolute path" in output

    (job / "env").mkdir(exist_ok=True)
    (job / "env/extravars").write_text(EXTRA_VARIABLES)
    output = run(WITH_RUNNER + RUNNER_COMMAND, job.parent)
    assert ("cannot gather facts" in output, "ca.pem" in output) == (True, False), output
