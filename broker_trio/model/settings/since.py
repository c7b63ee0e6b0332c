"""Marks a setting, or a whole section, with the first release that has it.

    delay_levels_s: Since08[tuple[int, ...]] = ()

A server refuses unknown keys, so the playbooks leave a setting out of the files of earlier
releases. A setting without a mark must have existed in `FIRST_RELEASE`, which the generator of the
playbooks' list of settings checks.
"""

import typing
from typing import Annotated, Any, Final, NamedTuple, TypeVar

FIRST_RELEASE: Final = "0.4"

T = TypeVar("T")


class Since(NamedTuple):
    """The major and minor version of a release."""

    release: str


Since06 = Annotated[T, Since("0.6")]
Since07 = Annotated[T, Since("0.7")]
Since08 = Annotated[T, Since("0.8")]
Since09 = Annotated[T, Since("0.9")]
Since010 = Annotated[T, Since("0.10")]
Since011 = Annotated[T, Since("0.11")]
Since012 = Annotated[T, Since("0.12")]
Since013 = Annotated[T, Since("0.13")]
Since014 = Annotated[T, Since("0.14")]


def split_since(kind: Any) -> tuple[Any, str]:
    """Return a field's type without its mark, and the release of that mark or ""."""
    if typing.get_origin(kind) is Annotated:
        plain, *others, last = typing.get_args(kind)
        if isinstance(last, Since):
            return (Annotated[(plain, *others)] if others else plain), last.release
    return kind, ""
