"""Ansible may not recognise the password prompt of sudo-rs, which Ubuntu 26.04 has."""

from pathlib import Path

import pytest
import yaml

from tests.unit.playbooks.collection import play
from tests.unit.playbooks.inventories import pair_of
from tests.unit.playbooks.playbooks import ROOT, filters

REMEDY = "ansible_become_exe: sudo.ws"
# Stands in for ssh to such a host. sudo-rs wraps the prompt that it is given in one of its own.
SSH = r"""#!/bin/sh
prompt=$(printf %s "$*" | grep -o '\[sudo via ansible, key=[a-z]*\] password:')
printf '[sudo: %s] Password: ' "$prompt" >&2
read -r password && echo 'the prompt was recognised' >&2
exit 255
"""


@pytest.mark.slow
def test_preflight_names_the_remedy(tmp_path: Path) -> None:
    (tmp_path / "ssh").write_text(SSH)
    (tmp_path / "ssh").chmod(0o755)
    variables = {
        "cluster_name": "c", "broker_name": "a", "allow_insecure_listen": True,
        "ansible_host": "127.0.0.1", "ansible_ssh_executable": str(tmp_path / "ssh"),
        "ansible_become_password": "word", "ansible_pipelining": True,
        "ansible_python_interpreter": "python3",
    }  # fmt: skip
    groups = {"nameservers": {"hosts": {"one": variables}}, "brokers": {"hosts": {"one": None}}}
    hosts = tmp_path / "hosts.yml"
    hosts.write_text(yaml.safe_dump(groups))
    done = play(ROOT / ".collections", hosts, "broker_trio.cluster.preflight", "--timeout=1")
    output = " ".join(done.stdout.split())
    if "the prompt was recognised" in output:
        pytest.skip("does not apply: this Ansible knows the prompt of sudo-rs")
    assert (done.returncode, REMEDY in output) == (2, True), done.stdout


@pytest.mark.parametrize(
    ("error", "is_named"),
    [("Timeout (12s) waiting for privilege escalation prompt: ", True), ("No route", False)],
)
def test_host_that_seems_down_gets_the_remedy(error: str, is_named: bool) -> None:
    """Ansible calls it unreachable, so a deployed cluster takes it for down."""
    hostvars, groups = pair_of(0, 1)
    hostvars["a1"]["host_now"] = {"unreachable": True, "msg": error}
    groups["hosts_down"] = ["a1"]
    refusal = filters().down_host_problems(hostvars, groups, "", "an upgrade needs it")
    assert is_named == (REMEDY in " ".join(refusal))
    assert is_named == (REMEDY in " ".join(filters().preflight_notes(hostvars, groups)))
