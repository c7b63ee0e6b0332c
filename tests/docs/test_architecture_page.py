"""Tests that the functions by which a reader follows a send, a pull and a pop exist."""

import ast
import re
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = ("access", "broker", "proxy", "remoting", "runtime", "store")
METHOD = re.compile(r"\b([A-Z][a-z]\w*)\.(\w+)")


@cache
def list_methods() -> set[tuple[str, str]]:
    """Return the class and the name of each method in the packages that a send passes."""
    methods = set()
    for package in PACKAGES:
        for path in (ROOT / "broker_trio" / package).rglob("*.py"):
            classes = [n for n in ast.parse(path.read_text()).body if isinstance(n, ast.ClassDef)]
            for one in classes:
                for node in one.body:
                    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                        methods.add((one.name, node.name))
    return methods


def read_paths() -> str:
    page = (ROOT / "docs/architecture.md").read_text()
    return page[page.index("## The path of a send") : page.index("## Crash recovery")]


@pytest.mark.slow
def test_each_step_of_the_page_names_functions_that_exist():
    rows = [line for line in read_paths().splitlines() if re.match(r"\| (?!step )", line)]
    assert len(rows) >= 28
    assert [row for row in rows if not METHOD.search(row)] == []
    assert set(METHOD.findall(read_paths())) - list_methods() == set()


def test_the_drawing_and_the_table_have_the_same_steps():
    _, drawing, rest = read_paths().split("```")
    drawn = re.findall(r"\d+ [a-z]+(?: pulls)?", drawing)
    listed = re.findall(r"^\| (\d+ [a-z ]+?) \|", rest, flags=re.MULTILINE)
    assert set(drawn) == set(listed)
    assert len(listed) == 10


@pytest.mark.slow
def test_the_pipeline_names_functions_that_exist():
    source = (ROOT / "broker_trio/broker/pipeline.py").read_text()
    named = {(owner, name) for owner, name in METHOD.findall(source) if owner != "RequestCode"}
    assert len(named) > 10
    assert named - list_methods() == set()
