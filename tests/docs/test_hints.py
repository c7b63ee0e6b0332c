"""Every command that the product prints is parsed, and none of them overwrites anything.

The texts are the strings of the package and of the playbooks' plugins, the messages of tasks, the
console's templates and the runbooks. A value that is computed stands as the placeholder VALUE.
"""

import ast
import functools
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from broker_trio.ops.runbooks import load_runbooks
from tests.docs.command_lines import mistakes
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT

MESSAGE_KEYS = ("msg", "fail_msg", "success_msg", "advice")
NAME_IN_PROSE = r"(?!with |is |scrapes )"
COMMAND = re.compile(
    rf"(?<![\w/.@-])(?:broker-trio {NAME_IN_PROSE}|ansible-playbook )(?=[a-z-])[^`,;:()\n]*"
)
COLLECTION = re.compile(r" (broker_trio\.cluster|VALUE)\.")
PLAYBOOK_FILE = re.compile(
    r"(?<![\w/.])({})\.yml".format(
        "|".join(
            path.stem for path in PLAYBOOKS.glob("*.yml") if path.stem not in ("hosts", "galaxy")
        )
    )
)
"""Without `hosts.yml`, which is also the file of an inventory."""
REDIRECT = re.compile(r"(?<!set -C; )(?:broker-trio|head -c|openssl|iconv) [^;()\n]* > (?!NEW\b)")
"""`set -C` makes the shell refuse to overwrite a file."""
NEW_SECRET = re.compile(r"broker-trio account secret (?!.*--keep-old)")


def text_of(node: ast.AST) -> str:
    match node:
        case ast.Constant():
            return str(node.value)
        case ast.FormattedValue():
            return text_of(node.value)
        case ast.Call(func=ast.Name(id="playbook_command"), args=[name]):
            return f"ansible-playbook -i INVENTORY broker_trio.cluster.{text_of(name)}"
    if not isinstance(node, ast.JoinedStr):
        return "VALUE"
    text = ""
    for part in node.values:
        # A value that follows a word without a space is a list of further options.
        if isinstance(part, ast.Constant) or not text[-1:].isalnum():
            text += text_of(part)
    return text


def strings_in(node: ast.AST) -> Iterator[str]:
    """The strings below a node without docstrings, and the commands that `group why` builds."""
    match node:
        case ast.Expr(value=ast.Constant()) | ast.Assign(targets=[ast.Name(id="DOCUMENTATION")]):
            return
        case ast.Constant(value=str()) | ast.JoinedStr():
            yield text_of(node)
        case ast.Assign(value=ast.Call(func=ast.Name(id="playbook_command")) as call):
            yield text_of(call)
        case ast.Call(func=ast.Name(id="command"), args=[ast.Constant(), *_]):
            yield " ".join(["broker-trio", *map(text_of, node.args)])
    for child in ast.iter_child_nodes(node):
        if not (isinstance(node, ast.JoinedStr) and isinstance(child, ast.Constant)):
            yield from strings_in(child)


def messages_in(tree: object, *, is_message: bool = False) -> Iterator[str]:
    if isinstance(tree, dict):
        for key, value in tree.items():
            yield from messages_in(value, is_message=key in MESSAGE_KEYS)
    elif isinstance(tree, list):
        for value in tree:
            yield from messages_in(value, is_message=is_message)
    elif is_message:
        yield re.sub(r"\{\{[^\']*?}}", "VALUE", str(tree))


def texts_of(path: Path) -> Iterator[str]:
    source = path.read_text()
    if path.suffix == ".py":
        yield from strings_in(ast.parse(source))
    elif path.suffix == ".yml":
        yield from messages_in(yaml.load(source, yaml.CSafeLoader))
    else:
        yield from re.findall(r"broker-trio [^\"<{]*", source)


@functools.cache
def printed_texts() -> list[tuple[str, str]]:
    """Each text with the place that it comes from."""
    paths = [
        *ROOT.glob("broker_trio/**/*.py"),
        *ROOT.glob("broker_trio/console/templates/**/*.html"),
        *PLAYBOOKS.glob("plugins/**/*.py"),
        *PLAYBOOKS.glob("**/*.yml"),
    ]
    found = [(str(path.relative_to(ROOT)), text) for path in paths for text in texts_of(path)]
    return found + [(runbook.name, runbook.text) for runbook in load_runbooks()]


def hint_mistakes(text: str) -> Iterator[str]:
    for command in COMMAND.findall(text):
        for mistake in mistakes(re.sub(r"\.( .*|$)", "", command).replace("%s", "VALUE")):
            # Within a sentence, its further words follow the command.
            is_alone = command == text and not text.endswith(".")
            if is_alone or not mistake.startswith("unexpected argument"):
                yield mistake
        if command.startswith("ansible-playbook") and not COLLECTION.search(command):
            yield "no playbook of the collection"
    if " " in text:
        yield from (f"{name}.yml needs a checkout" for name in PLAYBOOK_FILE.findall(text))
    if REDIRECT.search(text):
        yield "it overwrites a file"
    if NEW_SECRET.search(text):
        yield "it replaces a secret"


@pytest.mark.slow
def test_printed_commands_parse_and_destroy_nothing() -> None:
    texts = printed_texts()
    wrong = [
        f"{location}: {text[:200]}: {mistake}"
        for location, text in texts
        for mistake in hint_mistakes(text)
    ]
    assert not wrong, "\n".join(wrong)
    assert sum(len(COMMAND.findall(text)) for _, text in texts) > 300, "the search finds too few"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ('f"see broker-trio pair state {name}, then retry"', "no command state"),
        ('f"broker-trio promote{option} {name} --force"', "no option --force"),
        ('"broker-trio topic list all"', "unexpected argument all"),
        ('command("group", "change", name, "--fifo")', "no option --fifo"),
        ('"it was never deployed: run site.yml first"', "site.yml needs a checkout"),
        ('"ansible-playbook -i INVENTORY site"', "no playbook of the collection"),
        ('"run ansible-playbook -i INVENTORY broker_trio.cluster.up"', "no playbook up.yml"),
        ('f"broker-trio migrate config {path} > broker.toml"', "it overwrites a file"),
        ('f"head -c 32 /dev/urandom > {path}"', "it overwrites a file"),
        ('"(openssl rand -hex 32 > FILE; chmod 600 FILE)"', "it overwrites a file"),
        ('f"broker-trio account secret {name}"', "it replaces a secret"),
    ],
)
def test_wrong_hint_is_found(source: str, expected: str) -> None:
    texts = strings_in(ast.parse(f"advice = {source}"))
    assert [expected] == [mistake for text in texts for mistake in hint_mistakes(text)]


def test_names_of_topics_and_groups_are_quoted_in_commands():
    """They may contain a `|`."""
    unquoted = re.compile(r'f"[^"]*broker-trio [^"`,;:]* \{(\w+\.)?(topic|group|parent)\}')
    found = [
        f"{path.name}: {line.strip()}"
        for path in (ROOT / "broker_trio").rglob("*.py")
        for line in path.read_text().splitlines()
        if "broker-trio " in line and unquoted.search(line)
    ]
    assert found == []
