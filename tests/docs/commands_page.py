"""Generates docs/reference/cli.md from the Click commands.

It reads the parameters themselves, because the layout of `--help` changes with Click's version.
"""

import inspect
import re
from collections import Counter
from collections.abc import Iterator

import click

from broker_trio.cli.main import cli
from tests.docs.markdown import page_of, paragraphs, prose, table

INTRODUCTION = """\
Every command of `broker-trio`, with the text of its `--help`.
That includes those which `broker-trio --help` leaves out:
an old alias, and what only units and playbooks call.
[Commands](../commands.md) shows them by task, and has the exit codes."""
HEAD = ("option", "meaning")
COMMON_MIN = 30  # an option of this many commands is described once


def commands(group: click.Group, path: str = "") -> Iterator[tuple[str, click.Command]]:
    """Each command below the group, with the words that call it."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        yield f"{path}{name}", command
        if isinstance(command, click.Group):
            yield from commands(command, f"{path}{name} ")


def placeholder(parameter: click.Parameter) -> str:
    if parameter.metavar:
        return parameter.metavar
    is_option = isinstance(parameter, click.Option)
    return (parameter.type.name if is_option else parameter.name).upper().split()[0]


def usage(path: str, command: click.Command) -> str:
    words = [f"broker-trio {path} [OPTIONS]"]
    for argument in command.params:
        if isinstance(argument, click.Argument) and argument.expose_value:
            word = placeholder(argument).strip("[].")
            words.append(
                (word if argument.required else f"[{word}]") + "..." * (argument.nargs < 0)
            )
    return f"```text\n{' '.join(words)}\n```"


def option_row(option: click.Option) -> tuple[str, str]:
    names = ", ".join(f"`{name}`" for name in (*option.opts, *option.secondary_opts))
    notes = [prose(option.help or "")]
    if isinstance(option.type, click.Choice):
        notes.append(f"One of {', '.join(f'`{choice}`' for choice in option.type.choices)}.")
    elif not (option.is_flag or option.count):
        names += f" {prose(placeholder(option))}"
    if isinstance(option.show_default, str):
        notes.append(f"Default: {prose(option.show_default)}.")
    elif option.show_default and isinstance(option.default, str | int | float):
        notes.append(f"Default: `{option.default}`.")
    if option.envvar:
        notes.append(f"Variable: `{option.envvar}`.")
    if option.required:
        notes.append("Required.")
    return names, " ".join(filter(None, notes))


def option_rows(command: click.Command) -> list[tuple[str, str]]:
    options = (each for each in command.params if isinstance(each, click.Option))
    return [option_row(option) for option in options if not option.hidden]


def page() -> str:
    found = dict(commands(cli))
    uses = Counter(row for command in found.values() for row in option_rows(command))
    common = [row for row, count in uses.items() if count >= COMMON_MIN]
    blocks = [INTRODUCTION, "## Common options", table(HEAD, common)]
    for path, command in found.items():
        blocks.append(f"{'###' if ' ' in path else '##'} `{path}`")
        if not isinstance(command, click.Group):
            blocks.append(usage(path, command))
        for text in (command.help, command.epilog):
            blocks += paragraphs(inspect.cleandoc(text or "").partition("\f")[0])
        rows = option_rows(command)
        blocks.append(table(HEAD, (row for row in rows if row not in common)))
        if shared := [re.search(r"--[\w-]+", row[0])[0] for row in rows if row in common]:
            blocks.append(f"[Common options](#common-options): `{'`, `'.join(shared)}`.")
    return page_of("Command-line reference", blocks)
