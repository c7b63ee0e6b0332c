"""The previous release without accounts, beside servers that are on their way to being secured."""

import os
import subprocess

import pytest

from broker_trio.cli.up.secure import SecureFiles
from tests.install.environments import ALONE
from tests.interop.command_runs import run_command
from tests.interop.pairs import NAME, Probe, logs_agree
from tests.releases import PREVIOUS_VERSION, python_with, switch_to
from tests.waiting import wait_for


@pytest.mark.slow
def test_older_broker_and_client_work_with_permissive_servers(pair, tmp_path):
    """The older broker is first the slave and then the master of a pair."""
    files = SecureFiles(tmp_path / "secure")
    files.make()
    for server in (pair.nameserver, pair.a):
        with (server.directory / "config.toml").open("a") as file:
            file.write("\n".join(files.toml_lines()).replace("enforcing", "permissive"))
    switch_to(PREVIOUS_VERSION, pair.b)
    for server in (pair.nameserver, pair.a, pair.b):
        server.restart()
    pair.wait_healthy(pair.a)
    wait_for(lambda: Probe(pair.a.address).once() == "0", "two copies")

    def older_command(*words):
        python = python_with(PREVIOUS_VERSION)
        command = [python, "-m", "broker_trio", *words, "-n", pair.nameserver.address]
        environment = os.environ | ALONE
        return subprocess.check_output(command, env=environment, text=True, timeout=120)

    older_command("topic", "create", "orders")
    older_command("message", "send", "orders", "one")
    assert older_command("consume", "orders", "--group=g", "--from-first", "--count=1") == "one\n"
    run_command(pair, "switchover", f"{NAME}/1", f"{NAME}/2")
    pair.wait_healthy(pair.b)
    assert Probe(pair.b.address).once() == "0"
    assert logs_agree(pair, pair.b)
