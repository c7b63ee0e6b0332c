"""Runs documented commands as they are written, with the Python that runs the tests."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

PROGRAM = re.compile(r"(?:\buv run )?\bbroker-trio (?=[a-z])")
OPERATING_PAGES = Path(__file__).parents[2] / "docs/operating"


def list_commands(page: str, heading: str) -> list[str]:
    """The `broker-trio` commands of a section, with backups kept in the current directory."""
    text = (OPERATING_PAGES / page).read_text().replace("/mnt/backups", "backups")
    section = text.split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    return re.findall(r"(?m)^broker-trio .*", section)


def shell(command: str, cwd: Path, **environment: str) -> subprocess.CompletedProcess[str]:
    """A line of a page in a shell; `broker-trio` is the package of this checkout."""
    words = PROGRAM.sub(f"{sys.executable} -m broker_trio ", command)
    return subprocess.run(
        words, shell=True, cwd=cwd, env={**os.environ, **environment}, timeout=180,
        capture_output=True, text=True, check=False,
    )  # fmt: skip


@contextmanager
def local_cluster() -> Iterator[dict[str, Any]]:
    """`up` on free ports in a temporary directory."""
    command = [
        sys.executable, "-m", "broker_trio", "up", "--ephemeral", "--json",
        "--nameserver-port", "0", "--broker-port", "0",
    ]  # fmt: skip
    with subprocess.Popen(command, stdout=subprocess.PIPE) as up:
        assert up.stdout is not None
        try:
            yield json.loads(up.stdout.readline())
        finally:
            up.send_signal(signal.SIGTERM)
            up.communicate(timeout=120)
    assert up.returncode == 0
