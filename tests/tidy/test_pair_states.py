"""What a replica is in its pair has one name in the code: `PairState`, never its text."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from broker_trio.model.pair import PairState

ROOT = Path(__file__).parents[2]
HOMES = {"broker_trio/model/pair.py"}
TEXTS = {str(state) for state in PairState if state}
WORDS = {"owner", "slave", "learner", "new", "fenced", "unknown"}  # which mean other things as well


def is_state(node: ast.AST) -> bool:
    """`status.state`, `each["state"]`."""
    if isinstance(node, ast.Subscript):
        node = node.slice
    named = isinstance(node, ast.Attribute) and node.attr == "state"
    return named or (isinstance(node, ast.Constant) and node.value == "state")


def is_test_of_state(node: ast.AST) -> bool:
    """`status.state.startswith(…)`."""
    if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute):
        return False
    return node.func.attr in {"startswith", "endswith"} and is_state(node.func.value)


def literals(node: ast.AST) -> set[str]:
    return {
        one.value
        for one in ast.walk(node)
        if isinstance(one, ast.Constant) and isinstance(one.value, str)
    }


def compared(text: str) -> Iterator[tuple[int, str]]:
    """Line and text of each state that is written out: compared with one, or anywhere at all."""
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Constant) and node.value in TEXTS - WORDS:
            yield node.lineno, str(node.value)
        elif isinstance(node, ast.Compare):
            sides = [node.left, *node.comparators]
            if any(map(is_state, sides)):
                found = literals(node) & WORDS
                yield from ((node.lineno, one) for one in found)
        elif is_test_of_state(node):
            yield from ((node.lineno, one) for one in literals(node) if one != "state")


@pytest.mark.medium
def test_no_code_compares_the_text_of_a_state():
    """This covers the product and the playbooks' plugins; their one list is checked below."""
    found = []
    for directory in ("broker_trio", "playbooks"):
        for path in sorted((ROOT / directory).rglob("*.py")):
            name = str(path.relative_to(ROOT))
            if name not in HOMES:
                found += [f"{name}:{line} {text!r}" for line, text in compared(path.read_text())]
    for path in sorted((ROOT / "playbooks").rglob("*.yml")):
        for number, line in enumerate(path.read_text().splitlines(), 1):
            if "attr('state'" in line or '.state == "owner' in line:
                found.append(f"{path.relative_to(ROOT)}:{number} {line.strip()}")
    assert found == []


def test_a_comparison_with_a_text_is_found():
    """Each way in which code did it."""
    for line in (
        'status.state == "owner"',
        'each["state"] in ("owner", "x")',
        'state = "owner, paused"',
        'status.state == "learner"',
        'each["state"].startswith("own")',
    ):
        assert list(compared(line)), line
    assert not list(compared('role = "slave" if owner == "owner" else state'))
