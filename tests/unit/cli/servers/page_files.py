"""Reads the servers' files that docs/operating/pairs.md shows, and runs commands."""

import re
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.unit.cli.up.real_up import COMMAND, DEADLINE_S
from tests.waiting import wait_for

PAGE = (Path(__file__).parents[4] / "docs/operating/pairs.md").read_text()
BROKER, NAMESERVER = re.findall(r"```toml\n(.*?)```", PAGE, re.DOTALL)[:2]


def output(*words: str) -> str:
    done = subprocess.run(
        [*COMMAND, *words], input="one\n", capture_output=True, text=True, check=False
    )
    return done.stdout + done.stderr


def wait_for_text(text: str, read: Callable[[], str]) -> str:
    """Return the first result of `read` that has the text. A failure shows the last one."""
    results = []

    def has_text() -> bool:
        results.append(read())
        return text in results[-1]

    wait_for(has_text, lambda: results[-1], DEADLINE_S / 4, pause_s=0.2)
    return results[-1]
