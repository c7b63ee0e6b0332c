"""Accounts for each line of `produce`: stored, refused, not sent, or of unknown outcome."""

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

import click

from broker_trio.cli.produce.stdin_lines import LINE_BYTES_MAX, InputLine, LongLine
from broker_trio.model.errors import BrokerTrioError
from broker_trio.ops.errors import Failure, NobodyReached, OutcomeUnknown

FAILURES_SHOWN_MAX: Final = 10


@dataclass(slots=True)
class SendTally:
    """Counts how the sends ended. `rejected`: a new file for lines that were surely not stored."""

    rejected: Path | None = None
    under_way: int = 0
    stored: int = 0
    failed: int = 0
    unknown: int = 0
    unreachable: int = 0
    empty: int = 0
    _reports: int = 0
    _shown: int = 0  # lines that the reports name
    _file: BinaryIO | None = None
    _is_in_long_line: bool = False

    @property
    def problems(self) -> int:
        return self.failed + self.unknown + self.unreachable

    def note(
        self, lines: Sequence[InputLine], error: BrokerTrioError, failure: BaseException
    ) -> None:
        """Count the lines of one request that have no receipt, and say why for the first few.

        `failure` classifies the error. A line of unknown outcome may be stored, so it stays out of
        the file of rejected lines. Any other line goes there.
        """
        what = "not stored"
        if isinstance(failure, OutcomeUnknown):
            self.unknown += len(lines)
            what = "unknown"
        elif isinstance(failure, NobodyReached):
            self.unreachable += len(lines)
        elif isinstance(failure, Failure):
            self.failed += len(lines)
        else:
            raise failure
        if what != "unknown":
            self._keep(b"".join(line.body + b"\n" for line in lines))
        self._report(f"{what}: {_name_lines(lines)}: {error}", len(lines))

    def refuse(self, line: LongLine) -> None:
        """Keep a part of a line that is too long for a message; count the line at its end."""
        self._keep(line.part + b"\n" if line.ended else line.part)
        self._is_in_long_line = not line.ended
        if line.ended:
            self.failed += 1
            why = f"{line.size} bytes, a message has at most {LINE_BYTES_MAX}"
            self._report(f"not stored: line {line.number}: {why}", 1)

    def _report(self, text: str, count: int) -> None:
        if self._reports < FAILURES_SHOWN_MAX:
            self._reports += 1
            self._shown += count
            click.echo(text, err=True)

    def _keep(self, data: bytes) -> None:
        if self.rejected is None:
            return
        try:
            if self._file is None:
                flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
                self._file = os.fdopen(os.open(self.rejected, flags, 0o600), "wb")
            self._file.write(data)
            self._file.flush()
        except OSError as error:
            raise Failure(f"--rejected {self.rejected}: {error.strerror}") from error

    def close(self) -> None:
        """Close the file of rejected lines, and print the counts that were not printed yet."""
        if self._is_in_long_line:  # It was interrupted there.
            self._keep(b"\n")
        if self.empty:
            click.echo(f"empty lines, which make no message: {self.empty}", err=True)
        if self._file is not None:
            self._file.close()
            click.echo(f"lines that were not stored: {self.rejected}", err=True)
        if self.problems > self._shown:
            click.echo(f"{self.problems - self._shown} more errors are not shown", err=True)

    def text(self) -> str:
        """All counts in one line."""
        return (
            f"{self.stored} stored, {self.failed} refused, {self.unreachable} not sent, "
            f"{self.unknown + self.under_way} of unknown outcome"
        )

    def verdict(self) -> Failure | None:
        """The failure that the command ends with; unknown outcomes weigh most."""
        if self.unknown:
            return OutcomeUnknown(self.text())
        if self.failed or (self.unreachable and self.stored):
            return Failure(self.text())
        return NobodyReached(self.text()) if self.unreachable else None


def _name_lines(lines: Sequence[InputLine]) -> str:
    first = lines[0].number
    last = lines[-1].number
    if first == last:
        return f"line {first}"
    span = f"lines {first} to {last}"
    return span if len(lines) == last - first + 1 else f"{len(lines)} of {span}"
