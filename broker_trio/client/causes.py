"""Describes why a message failed, so that equal mistakes give equal texts.

Dead letters are counted by their cause. So a cause names the field and the type of the error, and
leaves out values and positions, which differ from message to message. A handler's own text may
still have addresses and ids, which are masked for counting.
"""

import re
from typing import Any, Final

CAUSE_CHARS_MAX: Final = 200
_BYTE_POSITION: Final = re.compile(r" \(byte \d+\)")
_LIST_INDEX: Final = re.compile(r"\[\d+]")
_REFUSED_VALUE: Final = re.compile(r"^(Invalid (?:enum )?value) .*?(?= - at `|$)", re.DOTALL)
_PARTICULAR: Final = re.compile(
    r"""
      [\w.+-]+@[\w-]+(?:\.[\w-]+)+                          # a mail address
    | \b\d{1,3}(?:\.\d{1,3}){3}\b(?::\d+)?                  # IPv4
    | (?<=',\ )\d{2,5}(?=\))                                # the port in ('host', port)
    | \[[\da-f]*:[\da-f]*:[\da-f:]*](?::\d+)?               # IPv6
    | \b0x[\da-f]+                                          # the address of an object
    | \b[\da-f]{8}(?:-?[\da-f]{4}){3}-?[\da-f]{12,}         # a UUID or a message id
    """,
    re.VERBOSE | re.IGNORECASE,
)


def mask_cause(cause: str) -> str:
    """The cause with `*` for each address and id. Other numbers stay: they may be error codes."""
    return _PARTICULAR.sub("*", cause)


def list_inner_errors(error: BaseException) -> list[BaseException]:
    """The errors in an exception group, however nested; any other error alone."""
    if not isinstance(error, BaseExceptionGroup):
        return [error]
    return [inner for member in error.exceptions for inner in list_inner_errors(member)]


def describe_failure(error: BaseException) -> str:
    """The type and the text of an application's error, or of those in its exception group.

    They are sorted and listed once, because tasks fail in any order and number.
    """
    return "; ".join(sorted({_describe_with_type(inner) for inner in list_inner_errors(error)}))


def _describe_with_type(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {describe_error(error)}"
    except Exception:  # noqa: BLE001 -- its `__str__` is broken, which the log shows
        return type(error).__name__


def describe_error(error: BaseException) -> str:
    """The error's text; of pydantic's `ValidationError` only the fields and the types."""
    kind = type(error)
    if kind.__name__ != "ValidationError" or not kind.__module__.startswith("pydantic"):
        return str(error)
    validation: Any = error  # the library is not imported
    problems = [_describe_problem(problem) for problem in validation.errors()]
    return ", ".join(dict.fromkeys(problems))


def _describe_problem(problem: dict[str, Any]) -> str:
    path = ".".join("*" if isinstance(step, int) else step for step in problem["loc"])
    return f"{path}: {problem['type']}" if path else str(problem["type"])


def describe_decode_error(error: Exception) -> str:
    """The text of an error of msgspec, without values and positions."""
    if isinstance(error, UnicodeDecodeError):
        return "a text in it is not UTF-8"
    if isinstance(error, RecursionError):
        return "it is nested too deeply"
    text = _BYTE_POSITION.sub("", str(error))
    text = _LIST_INDEX.sub("[*]", text)
    return _REFUSED_VALUE.sub(r"\1", text)


def shorten_cause(text: str) -> str:
    """At most 200 characters that can be sent as UTF-8, cut after a word where there is one."""
    if len(text) > CAUSE_CHARS_MAX:
        head = text[:CAUSE_CHARS_MAX]
        whole_words = head.rpartition(" ")[0]
        text = f"{whole_words}…" if len(whole_words) > CAUSE_CHARS_MAX // 2 else head
    return text.encode(errors="replace").decode()
