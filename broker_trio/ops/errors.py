"""Errors that end an operator's command: what failed, and the next command to try.

The command line prints both on stderr and has an exit code for each class. The message names the
cause with the value and its limit.
"""


class Failure(Exception):
    """An operation has failed. The message says why, and `advice` may name the next command."""

    def __init__(self, message: str, advice: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.advice = advice


class SafetyRefusal(Failure):
    """A safety check has refused an operation that was possible. Nothing was changed."""


class NobodyReached(Failure):
    """No server responded, and nothing that was asked for can have been done."""


class OutcomeUnknown(Failure):
    """The request was sent and no response came: it may have been carried out."""


def after_partial_work(failure: Failure, done: str) -> Failure:
    """Add to a failure what was done before it, and drop its claim that nothing was changed."""
    kind = Failure if isinstance(failure, SafetyRefusal | NobodyReached) else type(failure)
    return kind(f"{failure.message}; {done}", failure.advice)


def sole_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """The first error inside nested groups: commands do one thing at a time."""
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
