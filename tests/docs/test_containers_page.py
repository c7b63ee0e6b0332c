"""The page on containers and its files, as far as they can be checked without an engine."""

import os
import re
import signal
import subprocess
import sys

import pytest
import yaml

from tests.docs.shell import local_cluster
from tests.interop.containers import FILES, instructions
from tests.waiting import wait_for

ROOT = FILES.parents[1]


def test_docker_run_publishes_every_port_of_the_image():
    page = (ROOT / "docs/containers.md").read_text()
    published = re.findall(r"-p 127\.0\.0\.1:(\d+):\1\b", page)
    assert sorted(published) == sorted(instructions("EXPOSE")[0].split())


def test_the_build_context_has_only_what_the_image_copies():
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    patterns = [line for line in lines if not line.startswith("#")]
    copies = [each.split() for each in instructions("COPY") if "--from" not in each]
    assert patterns[0] == "*"
    kept = {pattern[1:] for pattern in patterns if pattern.startswith("!")}
    assert kept == {source for *sources, _ in copies for source in sources}


@pytest.mark.slow
def test_the_health_check_fails_only_without_any_replica(monkeypatch):
    compose = yaml.safe_load((FILES / "compose.yaml").read_text())
    program = compose["services"]["cluster"]["healthcheck"]["test"][-1]
    monkeypatch.setenv("BROKER_TRIO_UP_RESTART_AFTER", "86400")

    def is_healthy():
        words = [sys.executable, "-c", program]
        return subprocess.run(words, capture_output=True, check=False).returncode == 0

    with local_cluster() as ready:
        master, slave = ready["brokers"]
        for port, replica in ((10913, master), (10923, slave)):
            program = program.replace(f"127.0.0.1:{port}", replica["http"])
        assert is_healthy()
        os.kill(master["pid"], signal.SIGKILL)
        assert is_healthy()
        os.kill(slave["pid"], signal.SIGKILL)
        wait_for(lambda: not is_healthy(), "the check fails")
