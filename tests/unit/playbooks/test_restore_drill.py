"""Tests the schedule of restore drills, and how their playbook judges the hosts' reports."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from broker_trio.ops.backup.bucket.settings import HOST_SETTINGS
from tests.unit.playbooks.inventories import pair
from tests.unit.playbooks.playbooks import PLAYBOOKS, filters

f = filters()
BROKER = {"name": "a", "instance": "a-1", "replica": "a/1"}
PASSED = {"rc": 0, "stdout": json.dumps({"drills": [{}], "lines": ["a: PASS"]})}
SKIPPED = {"rc": 0, "stdout": json.dumps({"drills": [], "lines": ["nothing was restored"]})}


def test_schedule_gives_a_timer() -> None:
    inventory = pair(broker_restore_drill_schedule="weekly")
    assert f.jobs_of(*inventory, "a0") == ["restore-drill@broker-a-1"]


def test_the_command_follows_the_inventory() -> None:
    variables = {
        "broker_backup_bucket": {"bucket": "b"},
        "broker_restore_drill_schedule": "weekly",
        "broker_settings": {"store": {"disk_used_ratio_force": 0.6}},
    }
    wanted = {
        f"--backups={HOST_SETTINGS}",
        "--disk-percent-max=55",
        "--max-age-hours=192",
    }
    assert wanted <= set(f.restore_drill_arguments(variables, BROKER, "c"))
    assert not wanted & set(f.restore_drill_arguments({}, BROKER, "c"))


@pytest.mark.parametrize(
    ("runs", "problem"),
    [
        ([SKIPPED, PASSED], ""),
        ([SKIPPED], "a: no host of this run has its slave"),
        ([PASSED, {"rc": 2, "stdout": "", "stderr": "No such command"}], "a/1: No such command"),
    ],
)
def test_the_playbook_passes_only_if_a_drill_did(
    runs: list[dict[str, object]], problem: str
) -> None:
    hosts = [{"results": [{"broker_each": BROKER, **run}]} for run in runs]
    problems = f.restore_drill_outcome([*hosts, {"skipped": True}], ["a"])["problems"]
    assert problem == "".join(problems).partition(";")[0]


@pytest.mark.slow
@pytest.mark.parametrize("exit_code", [0, 1])
def test_the_playbook_shows_the_report_and_ends_as_the_drill(
    tmp_path: Path, exit_code: int
) -> None:
    """Both hosts are this machine, and a script stands in for the program."""
    program = tmp_path / "program"
    program.write_text(f"#!/bin/sh\necho '{PASSED['stdout']}'\necho \"$@\" >&2\nexit {exit_code}\n")
    program.chmod(0o755)
    variables = {
        "ansible_connection": "local",
        "ansible_become": False,
        "ansible_python_interpreter": sys.executable,
        "cluster_name": "c",
    }
    hosts = {"a0": {"broker_name": "a"}, "b0": {"broker_name": "b"}}
    inventory = tmp_path / "hosts.yml"
    inventory.write_text(json.dumps({"brokers": {"hosts": hosts, "vars": variables}}))
    command = [Path(sys.executable).with_name("ansible-playbook"), "-i", inventory]
    done = subprocess.run(
        [*command, PLAYBOOKS / "restore_drill.yml", "-e", f"broker_program={program} pair=a"],
        env=os.environ | {"ANSIBLE_CONFIG": str(PLAYBOOKS / "ansible.cfg"), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert "a: PASS" in done.stdout, done.stdout
    assert bool(exit_code) == bool(done.returncode)
    assert bool(exit_code) == ("backup drill a --cluster=c" in done.stdout)
