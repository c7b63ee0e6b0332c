"""A restore stops a broker that systemd keeps trying to start, and no other."""

import json
import os
from pathlib import Path

import pytest

from tests.unit.playbooks.ansible_programs import ansible
from tests.unit.playbooks.playbooks import PLAYBOOKS

SYSTEMCTL = """#!/bin/sh
case $1 in
show) echo LoadState=loaded; echo "ActiveState=$2" ;;
stop) echo "$2" >> "$0.stopped" ;;
esac
"""


@pytest.mark.slow
def test_only_brokers_between_two_tries_are_stopped(tmp_path: Path) -> None:
    """Each unit is named after its state."""
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o755)
    units = {state: state for state in ("active", "activating", "deactivating", "failed")}
    play = {
        "hosts": "localhost",
        "gather_facts": False,
        "environment": {"PATH": f"{tmp_path}:{os.environ['PATH']}"},
        "vars": {
            "host_now": {"facts": {"units": units}},
            "retrying_brokers": [{"unit": unit} for unit in (*units, "not-installed")],
        },
        "tasks": [{"import_tasks": str(PLAYBOOKS / "tasks/stop_retrying.yml")}],
    }
    (book := tmp_path / "book.yml").write_text(json.dumps([play]))
    done = ansible("ansible-playbook", "-i", "localhost,", "-c", "local", str(book))
    assert done.returncode == 0, done.stdout + done.stderr
    assert (tmp_path / "systemctl.stopped").read_text().split() == ["activating", "deactivating"]
