"""Finds the mistakes in a command line that a page or a hint shows."""

import functools
import importlib.util
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from itertools import groupby, pairwise
from pathlib import Path

import click
import yaml

from broker_trio.cli.main import cli
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, inventory_module

PROGRAM = re.compile(r"broker-trio|ansible-playbook|pytest|python3?")
WRAPPER = re.compile(r"\w+=.*|\$|sudo|uvx?|time|watch|timeout|taskset|env|ssh|next:|do|then")
PLACEHOLDER = re.compile(r"\b[A-Z]{2,}\b|…|\.\.\.|[*$]")


def commands_in(line: str) -> Iterator[list[str]]:
    """The commands of our programs in a line, without pipes, `uv run`, `sudo` and the like."""
    if not PROGRAM.search(line) and ".yml " not in line:
        return
    lexer = shlex.shlex(re.sub(r"\[(--[^]]*)]", r"\1", line), posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    for _, group in groupby(lexer, lambda word: set(word) <= set("|&;<>()")):
        words = list(group)
        if re.fullmatch(r"[\w/]+\.yml", words[0]) and words[1:] and words[1].startswith("-"):
            yield ["ansible-playbook", *words]
        elif PROGRAM.fullmatch(words[0]) or WRAPPER.fullmatch(words[0]):
            yield from from_program(words)


def from_program(words: list[str]) -> list[list[str]]:
    return [words[at:] for at, word in enumerate(words) if PROGRAM.fullmatch(word)][:1]


def mistakes(line: str) -> list[str]:
    try:
        commands = list(commands_in(line))
    except ValueError as error:  # of quoting
        return [str(error)]
    return [mistake for words in commands for mistake in command_mistakes(words)]


def command_mistakes(words: list[str]) -> Iterator[str]:
    match words:
        case ["broker-trio", "lab", "run" | "ssh", *inner] if from_program(inner):
            yield from command_mistakes(*from_program(inner))
        case ["broker-trio", *arguments]:
            yield from click_mistakes(cli, arguments, None)
        case ["ansible-playbook", *arguments]:
            yield from playbook_mistakes(arguments)
        case ["pytest", *arguments] | [_, "-m", "pytest", *arguments]:
            paths = (word.partition("::")[0] for word in arguments if word.startswith("tests/"))
            yield from (f"no path {path}" for path in paths if not any(ROOT.glob(path)))
        case [_, "-m", module, *_] if not has_module(module):
            yield f"no module {module}"


def has_module(name: str) -> bool:
    path = ROOT / name.replace(".", "/")
    if (ROOT / name.partition(".")[0]).is_dir():  # ours: finding it would import its packages
        return path.with_suffix(".py").is_file() or (path / "__main__.py").is_file()
    return bool(PLACEHOLDER.search(name) or importlib.util.find_spec(name.partition(".")[0]))


def click_mistakes(
    command: click.Command, words: list[str], parent: click.Context | None
) -> Iterator[str]:
    context = click.Context(command, parent, **command.context_settings)
    parser = command.make_parser(context)
    try:
        _, rest, _ = parser.parse_args(list(words))
    except click.NoSuchOption as error:
        yield f"no option {error.option_name}"
        return
    except click.BadOptionUsage as error:
        if error.option_name != words[-1]:  # prose names an option without its value
            yield error.message
        return
    if not rest or PLACEHOLDER.search(rest[0]):
        return
    if not isinstance(command, click.Group):
        yield f"unexpected argument {rest[0]}"
    elif inner := command.get_command(context, rest[0]):
        yield from click_mistakes(inner, rest[1:], context)
    else:
        yield f"no command {rest[0]}"


@functools.cache
def playbook_options() -> set[str]:
    """Asks another process: the import of Ansible's command line checks stdio, and may exit."""
    command = [sys.executable, "-m", "ansible.cli.playbook", "--help"]
    done = subprocess.run(command, input="", capture_output=True, text=True, check=True)
    return set(re.findall(r"(?<![\w-])--?[a-zA-Z][\w-]*", done.stdout))


def playbook_mistakes(words: list[str]) -> Iterator[str]:
    options = (re.sub(r"=.*|(?<=^-v)v+", "", word) for word in words if word.startswith("-"))
    yield from (f"no option {option}" for option in options if option not in playbook_options())
    extras = [word for before, word in pairwise(words) if before in ("-e", "--extra-vars")]
    words = [re.sub(r"^broker_trio\.cluster\.(.*)", as_path, word) for word in words]
    named = [
        word
        for before, word in pairwise(["", *words])
        if word.endswith(".yml") and before not in ("-i", "-e") and not PLACEHOLDER.search(word)
    ]
    books = [PLAYBOOKS / word.removeprefix("playbooks/") for word in named]
    if missing := [book for book in books if not book.is_file()]:
        yield from (f"no playbook {book.name}" for book in missing)
        return
    text = "".join(map(with_imports, books or PLAYBOOKS.rglob("*.yml")))
    for name in (name for extra in extras for name in variables_in(extra)):
        is_read = re.search(rf"(?<![\w.]){name}( \| | is (not |un)?defined| }}}})", text)
        is_declared = name in inventory_module("variables").specs() or name.startswith("ansible_")
        if not (is_read or is_declared or PLACEHOLDER.search(name)):
            yield f"no variable {name}"


def as_path(name: re.Match[str]) -> str:
    """The file of a playbook of the collection."""
    return name[1].replace(".", "/") + ".yml"


def variables_in(extra: str) -> list[str]:
    """The names that a value of `-e` sets."""
    return list(yaml.safe_load(extra)) if extra[0] == "{" else re.findall(r"(?:^| )(\w+)=", extra)


@functools.cache
def with_imports(book: Path) -> str:
    """The text of a playbook and of the files that it imports."""
    text = book.read_text()
    names = re.findall(r"(?:import_playbook|_tasks|vars_files): .*", text)
    paths = {(book.parent / name).resolve() for name in re.findall(r"[\w./]+\.yml", str(names))}
    return text + "".join(with_imports(path) for path in paths - {book} if path.is_file())
