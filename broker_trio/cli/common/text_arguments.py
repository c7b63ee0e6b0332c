"""Refuses arguments that are not UTF-8, in every command, and reads NAME=VALUE.

No message or name could hold such an argument. Python turns it into a string that cannot be
encoded, so a command would fail in the middle of its work. Paths are not checked, because the
operating system takes any bytes there.
"""

import functools
from collections.abc import Iterable
from typing import Any

import click


def take_text_alone(command: click.Command) -> None:
    """Add the check to a command's parameters, and to those of its subcommands."""
    for param in command.params:
        if not isinstance(param.type, click.Path | click.File):
            param.callback = functools.partial(_check, param.callback)
    for each in getattr(command, "commands", {}).values():
        take_text_alone(each)


def _check(callback: Any, ctx: click.Context, param: click.Parameter, value: Any) -> Any:
    """A parameter's own callback, after a check of its text. Raises `BadParameter`."""
    for text in value if isinstance(value, tuple) else (value,):
        if isinstance(text, str):
            check_text(text, ctx, param)
    return value if callback is None else callback(ctx, param, value)


def check_text(
    text: str, ctx: click.Context | None = None, param: click.Parameter | None = None
) -> None:
    """Raises `BadParameter` for text that cannot be encoded."""
    try:
        text.encode()
    except UnicodeEncodeError as error:
        shown = repr(text.encode(errors="surrogateescape")).removeprefix("b")
        raise click.BadParameter(f"{shown} is not valid UTF-8", ctx, param) from error


def named_values(texts: Iterable[str], option: str) -> dict[str, str]:
    """The values of a repeated option NAME=VALUE, by name. Raises `BadParameter`."""
    found = {}
    for text in texts:
        name, equals, value = text.partition("=")
        if not equals or not name:
            raise click.BadParameter(f"{text!r} is not NAME=VALUE", param_hint=option)
        found[name] = value
    return found
