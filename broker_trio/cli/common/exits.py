"""Ends a command that failed: its message and advice on stderr, and an exit code for its error.

    0  done, or healthy                       3  refused by a check: nothing changed
    1  failed, done in part, or not healthy   4  no server responded: nothing changed
    2  wrong usage (Click's own)              5  sent, and the outcome is unknown

Scripts read the exit code and people read the message, so stdout carries only the result.
"""

from typing import IO, Any, Final

import click

from broker_trio.ops.errors import Failure, NobodyReached, OutcomeUnknown, SafetyRefusal
from broker_trio.ops.text import escape_controls

EXIT_CODES: Final[dict[type[Failure], int]] = {
    SafetyRefusal: 3,
    NobodyReached: 4,
    OutcomeUnknown: 5,
}


class CommandFailed(click.ClickException):
    """A `Failure` as Click prints it."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.message)
        self.advice = failure.advice
        codes = (code for kind, code in EXIT_CODES.items() if isinstance(failure, kind))
        self.exit_code = next(codes, 1)  # type: ignore[misc]  # Click reads it here

    def show(self, file: IO[Any] | None = None) -> None:
        """Print the message and the next command to stderr."""
        click.echo(f"error: {escape_controls(self.message)}", file=file, err=file is None)
        if self.advice:
            click.echo(f" next: {escape_controls(self.advice)}", file=file, err=file is None)
