"""Generates docs/reference/cli.md from the Click commands.

It reads the parameters themselves, because the layout of `--help` changes with Click's version.
"""

import inspect
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator

import click

from broker_trio.cli.main import cli
from tests.docs.markdown import codes, items, page_of, paragraphs, prose

INTRODUCTION = """\
Every command of `broker-trio` with its arguments and options,
including the commands that only units and playbooks call.
[Commands](../commands.md) explains them by task, and has the exit codes.
A command's `--help` may say more.

Below its name, a command has its arguments and the [common options](#common-options) that it takes.
Its other options follow its description.
`[CONNECTION]` stands for all [connection options](#connection-options), `[USUAL]` for those and \
`--json`, and `[CONFIRMATION]` for `--max-unread`, `--yes` and `--dry-run`."""
COMMON_MIN = 6  # an option of this many commands is described at the top
SHORT_WORDS = 6  # a description of this length is repeated rather than given a link of its own
CONNECTION = (
    "--nameserver", "--timeout", "--profile", "--user", "--secret-file", "--tls", "--ca-file",
)  # fmt: skip
SETS = {
    "CONFIRMATION": ("--max-unread", "--yes", "--dry-run"),
    "USUAL": ("--json", *CONNECTION),
    "CONNECTION": CONNECTION,
}
"""Common options that come together, by the name that stands for all of them."""
IN_FULL = {
    "address", "backup check", "backup claim", "backup drill", "backup ship", "backup step",
    "backup take", "bench", "bench capacity", "canary", "cluster forget-proxy", "cluster free",
    "cluster holdings", "completion", "console", "consume", "drill", "hook", "init", "lab",
    "lab heal", "ledger", "ledger read", "ledger write", "migrate", "timer cancel", "topic lite",
    "topic replay", "up",
}  # fmt: skip
"""Commands with their whole help, because no guide has its explanations."""
Row = tuple[str, str]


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


def usage(command: click.Command, common: list[str]) -> str:
    """The command's arguments and the names of its common options, if it has any."""
    words = []
    for argument in command.params:
        if isinstance(argument, click.Argument) and argument.expose_value:
            word = placeholder(argument).removesuffix("...")
            if not argument.required and not word.startswith("["):
                word = f"[{word}]"
            words.append(word + "..." * (argument.nargs < 0))
    for title, members in SETS.items():
        if set(members) <= set(common):
            common = [*(name for name in common if name not in members), title]
    words += (f"[{name}]" for name in common)
    return f"`{' '.join(words)}`" if words else ""


def option_row(option: click.Option) -> Row:
    names = codes([*option.opts, *option.secondary_opts])
    notes = [prose(option.help or "")]
    if isinstance(option.type, click.Choice):
        notes.append(f"One of {codes(option.type.choices)}.")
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


def option_rows(command: click.Command) -> list[Row]:
    options = (each for each in command.params if isinstance(each, click.Option))
    return [option_row(option) for option in options if not option.hidden]


def long_name(row: Row) -> str:
    return re.search(r"--[\w-]+", row[0])[0]


def common_rows(found: Iterable[click.Command]) -> dict[str, Row]:
    """The options that many commands share, by name. Of two with one name, the more frequent."""
    uses = Counter(row for command in found for row in option_rows(command))
    common: dict[str, Row] = {}
    for row, count in uses.most_common():
        if count >= COMMON_MIN:
            common.setdefault(long_name(row), row)
    return dict(sorted(common.items()))


def option_blocks(path: str, rows: list[Row], homes: dict[Row, str]) -> Iterator[str]:
    """The list of these options. One that an earlier command has described gets a link to it.

    `homes` has the first command of each option, and gains those that are new.
    """
    firsts = {row: homes.setdefault(row, path) for row in rows}
    linked = {home for row, home in firsts.items() if len(row[1].split()) > SHORT_WORDS}
    by_home = defaultdict(list)
    for row, home in firsts.items():
        by_home[home if home in linked else path].append(row)
    yield items(by_home.pop(path, []))
    for home, shared in by_home.items():
        yield f"As for [`{home}`](#{home.replace(' ', '-')}): {codes(map(long_name, shared))}."


def description(path: str, command: click.Command) -> list[str]:
    """What the command does, and the paragraphs of its help on arguments and exit codes.

    The help of a group only sums up the commands that follow it on the page.
    """
    texts = (inspect.cleandoc(text or "") for text in (command.help, command.epilog))
    blocks = [block for text in texts for block in paragraphs(text.partition("\f")[0])]
    if path in IN_FULL:
        return blocks
    if isinstance(command, click.Group):
        return []
    arguments = (each for each in command.params if isinstance(each, click.Argument))
    names = [name for each in arguments for name in re.findall(r"[A-Z_]+", placeholder(each))]
    # A paragraph that describes an argument begins with its name.
    starts = (*names, "`-` as")
    summary, *rest = blocks
    return [
        summary,
        *(each for each in rest if each.startswith(starts) or re.search(r"\b[Ee]xit", each)),
    ]


def page() -> str:
    found = dict(commands(cli))
    common = common_rows(found.values())
    blocks = [
        INTRODUCTION,
        "## Common options",
        items(row for name, row in common.items() if name not in CONNECTION),
        "### Connection options",
        items(common[name] for name in CONNECTION),
    ]
    homes: dict[Row, str] = {}
    for path, command in found.items():
        rows = option_rows(command)
        shared = [row for row in rows if row in common.values()]
        blocks.append(f"{'###' if ' ' in path else '##'} `{path}`")
        if not isinstance(command, click.Group):
            blocks.append(usage(command, [long_name(row) for row in shared]))
        blocks += description(path, command)
        blocks += option_blocks(path, [row for row in rows if row not in shared], homes)
    return page_of("Command-line reference", blocks)
