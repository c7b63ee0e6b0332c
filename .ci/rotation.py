"""Decides whose turn it is, from the record of what passed when.

    overdue ──▶ in turns: one whose code has changed, one of all      each: the longest wait first

CI cannot commit the record. If nobody else does, everything becomes overdue. Overdue names come in
an order that is drawn from the commit, so that each has its turn all the same.
"""

import json
import random
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

OVERDUE_COMMITS: Final = 200


@dataclass(frozen=True)
class Wait:
    """When something last passed, and the commits and changed files since."""

    since: str
    commits: int
    changed: tuple[str, ...]


def in_turn(
    code: Mapping[str, tuple[str, ...]], waits: Mapping[str, Wait], commit: str
) -> list[str]:
    """The names of `code`, which has the paths that each of them tests, the most urgent first."""
    overdue = [name for name in code if name not in waits or waits[name].commits > OVERDUE_COMMITS]
    random.Random(commit).shuffle(overdue)
    others = sorted((name for name in code if name not in overdue), key=lambda n: waits[n].since)
    changed = [n for n in others if any(path.startswith(code[n]) for path in waits[n].changed)]
    # Only every other place, or code that changes before each run would keep the rest waiting.
    mixed = [name for pair in zip(changed, others, strict=False) for name in pair]
    return list(dict.fromkeys(overdue + mixed + others))


class Record:
    """A file with the commit at which each name last passed."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.passed: dict[str, dict[str, str]] = json.loads(file.read_text())
        self.commit = self._git("rev-parse", "HEAD")[0]
        self.is_clean = not self._git("status", "--porcelain", "--", ":/", f":!{file.name}")

    def waits(self) -> dict[str, Wait]:
        """Of the names whose commit is in this clone's history."""
        history = {commit: n for n, commit in enumerate(self._git("rev-list", "HEAD"))}
        return {
            name: Wait(last["at"], history[commit], tuple(self._git("diff", "--name-only", commit)))
            for name, last in self.passed.items()
            if (commit := last["commit"]) in history
        }

    def note(self, name: str) -> None:
        """It has just passed. A tree with uncommitted changes proves nothing of its commit."""
        if self.is_clean:
            now = datetime.now(UTC).isoformat(timespec="seconds")
            self.passed[name] = {"commit": self.commit, "at": now}
            lines = (f' "{each}": {json.dumps(last)}' for each, last in sorted(self.passed.items()))
            self.file.write_text("{\n" + ",\n".join(lines) + "\n}\n")

    def longest_wait(self, names: Sequence[str]) -> str:
        """A line for people."""
        name = min(names, key=lambda each: self.passed.get(each, {}).get("at", ""))
        if last := self.passed.get(name):
            return f"{name}, which last passed on {last['at'][:10]} at {last['commit'][:8]}"
        return f"{name}, which has never passed"

    def _git(self, *words: str) -> list[str]:
        output = subprocess.check_output(["git", *words], cwd=self.file.parent, text=True)
        return output.splitlines()
