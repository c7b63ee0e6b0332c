"""Runs `broker-trio up` as a process."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

COMMAND: Final = (sys.executable, "-m", "broker_trio")
DEADLINE_S: Final = 120.0


class Up:
    """A running `up --json`, and its lines."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    def line(self) -> dict[str, Any]:
        assert self.process.stdout is not None
        text = self.process.stdout.readline()
        assert text, "up ended"
        found: dict[str, Any] = json.loads(text)
        return found

    def process_event(self) -> dict[str, Any]:
        """Skips the states of pairs: a replica may report its peer's death before `up` does."""
        while (event := self.line())["event"] == "pair":
            pass
        return event

    def run(self, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*COMMAND, *words],
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=DEADLINE_S,
        )


@contextmanager
def running(directory: Path, *words: str) -> Iterator[Up]:
    options = ["--dir", str(directory), "--nameserver-port", "0", "--broker-port", "0", "--json"]
    with subprocess.Popen(
        [*COMMAND, "up", *options, *words], stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield Up(process)
        finally:
            process.terminate()
            process.wait(DEADLINE_S)
