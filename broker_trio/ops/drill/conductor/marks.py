"""Appends to and reads a drill's marks.jsonl, which several processes share.

The code that takes the drill's steps and the code that watches the cluster signal each other with
marks, and the report takes its times from them.
"""

from pathlib import Path
from typing import final

from broker_trio.ops.drill.records import DrillMark, lines_of, marks_in
from broker_trio.runtime.ambient import wall_ms


@final
class MarkFile:
    """The marks in one drill's directory. Each is one write, so that writers do not mix."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / "marks.jsonl"
        self._path.touch()

    def add(self, name: str, text: str = "", *, by_host_ms: int = 0) -> int:
        """Record an event that happens now, and return its time.

        `by_host_ms` is for a fault on another host: the time at which it took effect there.
        """
        mark = DrillMark(at_ms=wall_ms(), name=name, text=text, by_host_ms=by_host_ms)
        self.append(mark)
        return mark.at_ms

    def append(self, mark: DrillMark) -> None:
        with self._path.open("ab", buffering=0) as file:
            file.write(lines_of([mark]))

    def read(self) -> list[DrillMark]:
        """All marks so far, in the order in which they were written."""
        return marks_in(self._path.read_bytes())

    def latest(self, *names: str) -> DrillMark | None:
        """The last mark that has one of these names."""
        return next((mark for mark in reversed(self.read()) if mark.name in names), None)

    def latest_name(self, *names: str) -> str:
        """Which of these names was marked last; empty if none was."""
        mark = self.latest(*names)
        return "" if mark is None else mark.name
