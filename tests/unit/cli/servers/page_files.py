"""Reads the servers' files that docs/operating/pairs.md shows, and runs commands."""

import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from tests.unit.cli.up.real_up import COMMAND, DEADLINE_S

PAGE = (Path(__file__).parents[4] / "docs/operating/pairs.md").read_text()
BROKER, NAMESERVER = re.findall(r"```toml\n(.*?)```", PAGE, re.DOTALL)[:2]


def output(*words: str) -> str:
    done = subprocess.run(
        [*COMMAND, *words], input="one\n", capture_output=True, text=True, check=False
    )
    return done.stdout + done.stderr


def wait_for(text: str, read: Callable[[], str]) -> str:
    deadline = time.monotonic() + DEADLINE_S / 4
    while text not in (found := read()):
        assert time.monotonic() < deadline, found
        time.sleep(0.2)
    return found
