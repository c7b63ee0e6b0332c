"""Runs the playbooks' checks of a bucket and of a backup here, with a program that crashes."""

import sys

import pytest
import yaml

from tests.unit.playbooks.ansible_programs import ansible
from tests.unit.playbooks.playbooks import PLAYBOOKS, tree


@pytest.mark.slow
def test_run_goes_on_without_its_bucket_but_not_with_an_unchecked_backup(tmp_path):
    program = tmp_path / "crashes"
    program.write_text("#!/bin/sh\necho MemoryError >&2\nexit 1\n")
    program.chmod(0o755)
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "broker_jobs": ["ship@a-1"],
        "restore_first": {"host": "here"},
        "restore_is_on_host": True,
        "accept_loss": True,
        "from": str(tmp_path),
        "wanted_program": str(program),
        "wanted_release": "0.14.0-0a",
    }
    jobs = {task["name"]: task for task in tree(PLAYBOOKS / "roles/broker/tasks/broker_jobs.yml")}
    tasks = [
        jobs["Check the bucket"],
        {"assert": {"that": "hostvars.here.broker_bucket_checked.rc == 1"}},
        {"import_tasks": str(PLAYBOOKS / "tasks/check_backup.yml")},
    ]
    hosts = tmp_path / "hosts.yml"
    hosts.write_text(yaml.safe_dump({"brokers": {"hosts": {"here": variables}}}))
    book = tmp_path / "book.yml"
    book.write_text(yaml.safe_dump([{"hosts": "all", "gather_facts": False, "tasks": tasks}]))
    done = ansible("ansible-playbook", "-i", str(hosts), str(book))
    assert done.returncode == 2, done.stdout + done.stderr
    assert "records were not checked: MemoryError" in done.stdout
