"""Each term is defined once: in the glossary, or in italics in one docstring or comment."""

import ast
import collections
import io
import re
import subprocess
import tokenize
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
GLOSSARY = "docs/glossary.md"
DIRECTORIES = ("broker_trio", "tests", "grafana", ".ci", "playbooks")
# In pages and runbooks, italics also name the panels of dashboards.
NO_CODE = (".md", ".json")
ITALICS = re.compile(r"""(?<![\w*`/.\\)\]"'])\*([A-Za-z][-A-Za-z'\s#]*[A-Za-z])\*(?![\w*`/(])""")
PLURAL = re.compile(r"(?:(?<=[cs]h)|(?<=ss)|(?<=x))es$|(?<!s)s$")


def read_prose(name: str, text: str) -> str:
    """The docstrings and comments of a Python file, and all of any other file."""
    if not name.endswith(".py"):
        return text
    docstrings = [
        str(node.value.value)
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    ]
    tokens = tokenize.generate_tokens(io.StringIO(text).readline)
    return "\n".join([*docstrings, *(one.string for one in tokens if one.type == tokenize.COMMENT)])


def normalise(term: str) -> str:
    """The term in lower case, in the singular, and on one line."""
    words = " ".join(re.findall(r"[\w']+", term.lower()))
    return PLURAL.sub("", re.sub(r"ies$", "y", words))


def list_definitions() -> Iterator[tuple[str, str]]:
    """Each term with the file that defines it."""
    glossary = (ROOT / GLOSSARY).read_text()
    # A row's first cell has its terms. Headings precede a rule, and released names have backticks.
    for cell in re.findall(r"(?m)^\| ([^|`]+) \|.*\n(?!\|-)", glossary):
        yield from ((term, GLOSSARY) for term in cell.split(","))
    yield from ((term, GLOSSARY) for term in ITALICS.findall(glossary))
    listed = subprocess.run(
        ["git", "ls-files", "-zco", "--exclude-standard", "--", *DIRECTORIES],
        cwd=ROOT, capture_output=True, text=True, check=True,
    )  # fmt: skip
    for name in listed.stdout.split("\0"):
        if (ROOT / name).is_file() and not name.endswith(NO_CODE):
            text = (ROOT / name).read_text(errors="replace")
            if ITALICS.search(text):  # Most files need no parsing.
                yield from ((term, name) for term in ITALICS.findall(read_prose(name, text)))


@pytest.mark.medium
def test_no_term_is_defined_twice():
    """Keep one definition. If the word has two meanings, give one of them another word."""
    homes = collections.defaultdict(list)
    for term, name in list_definitions():
        homes[normalise(term)].append(name)
    assert {GLOSSARY, "broker_trio/broker/__init__.py"} <= set().union(*homes.values())
    assert {term: names for term, names in homes.items() if len(names) > 1} == {}


@pytest.mark.parametrize(
    "source",
    ['"""A *retry copy* is …"""', '"""*Retry\n    copies* are …"""', "# A *retry\n# copy* is …"],
)
def test_a_definition_is_found_in_any_spelling(source):
    terms = ITALICS.findall(read_prose("module.py", source))
    assert [normalise(term) for term in terms] == ["retry copy"]
