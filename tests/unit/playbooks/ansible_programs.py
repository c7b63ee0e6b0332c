"""Runs Ansible's programs with our configuration."""

import os
import shutil
import subprocess
from pathlib import Path

from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT

ANSIBLE_SECONDS = 1800  # lint starts Ansible for every playbook: two minutes of an idle machine


def ansible(*words: str) -> subprocess.CompletedProcess[str]:
    """Run one of Ansible's programs with our configuration."""
    where = Path(shutil.which("ansible-playbook") or ROOT / ".venv/bin/ansible-playbook").parent
    environ = {**os.environ, "ANSIBLE_CONFIG": str(PLAYBOOKS / "ansible.cfg"), "LC_ALL": "C.UTF-8"}
    return subprocess.run(
        [str(where / words[0]), *words[1:]],
        capture_output=True, text=True, timeout=ANSIBLE_SECONDS, check=False, env=environ,
        cwd=ROOT, stdin=subprocess.DEVNULL,
    )  # fmt: skip
