"""Runs the mutation command on a small project."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.waiting import wait_for

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
MODULE = "broker_trio/limits.py"
TESTS = "tests/unit/test_limits.py"
SOURCE = """\
from typing import final

LIMIT: int | None = 3
FIRST = "a"[0]

@final
class Gate:
    @property
    def size(self) -> int | None:
        return min(LIMIT, len("abcde"))

def admits(size, *, unit: str | None = None):
    assert size >= 0
    return size < LIMIT

def drain(items):
    while items:
        items.pop()

def unused():
    return True

def make():
    return lambda: False

is_open = make()
"""
PASSING = """\
import gc, importlib.machinery, os, pytest, sys
sys.meta_path.insert(0, importlib.machinery.PathFinder)
from broker_trio.limits import *
gc.freeze()

@pytest.mark.medium
def test_too_slow_to_count():
    assert unused()

def test_limits():
    assert os.environ["BROKER_TRIO_NATIVE"] == "0"
    assert Gate().size == 3 and admits(1) and not is_open()
    drain(items := [1])
    assert not items
"""


class Project:
    def __init__(self, root):
        self.root = root
        for path, text in ((MODULE, SOURCE), ("broker_trio/__init__.py", ""), (TESTS, PASSING)):
            self.write(path, text)
        (root / "tests/mutation").mkdir()
        for path in (ROOT / "tests/mutation").glob("*.py"):
            if not path.name.startswith("test_"):
                (root / "tests/mutation" / path.name).symlink_to(path)

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def start(self, *arguments):
        return subprocess.Popen(
            [sys.executable, "-m", "tests.mutation", *arguments],
            cwd=self.root,
            env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def run(self, *arguments, code):
        with self.start(*arguments) as process:
            output, errors = process.communicate()
        assert process.returncode == code, errors
        return output or errors

    def list_outcomes(self, *arguments, code):
        mutants = json.loads(self.run("--json", *arguments, code=code))["mutants"]
        return [(one["line"], one["outcome"]) for one in mutants]


@pytest.fixture
def project(tmp_path):
    pytest.importorskip("cosmic_ray", reason="it needs uv sync --group mutation")
    return Project(tmp_path)


def test_each_kind_of_mutant_gets_its_outcome_and_the_source_stays(project):
    written_ns = (project.root / MODULE).stat().st_mtime_ns
    assert project.list_outcomes("broker_trio", code=1) == [
        (3, "killed"), (4, "invalid"), (10, "killed"), (14, "survived"), (17, "killed"),
        (18, "timeout"), (21, "unreached"), (24, "killed"),
    ]  # fmt: skip
    output = project.run(MODULE, code=1)
    assert f"{MODULE}:14: survived\n    - return size < LIMIT\n    + return size <= LIMIT" in output
    assert "Score: 71.4%" in output
    samples = [project.list_outcomes(MODULE, "--sample=7", f"--seed={n}", code=1) for n in "112"]
    assert samples[0] == samples[1] != samples[2]
    assert (project.root / MODULE).stat().st_mtime_ns == written_ns


def test_mutant_that_is_no_python_is_invalid(project):
    project.write(MODULE, SOURCE.replace("while items:", "while left := items:"))
    assert (17, "invalid") in project.list_outcomes(MODULE, code=1)


def test_second_sample_leaves_out_the_first_although_lines_have_moved(project):
    project.write("first.json", first := project.run(MODULE, "--sample=7", "--json", code=1))
    project.write(MODULE, "# A comment.\n" + SOURCE)
    everything = json.loads(project.run(MODULE, "--json", code=1))["mutants"]
    (left,) = {one["name"] for one in everything} - {
        one["name"] for one in json.loads(first)["mutants"]
    }
    with project.start(MODULE, "--exclude=first.json", "--json") as process:
        assert [one["name"] for one in json.load(process.stdout)["mutants"]] == [left]


def test_diff_takes_new_lines_and_a_changed_test_is_run_again(project):
    git = ["git", "-C", project.root, "-c", "user.name=test", "-c", "user.email=test@localhost"]
    for command in (["init"], ["add", "."], ["commit", "-m", "Begin"]):
        subprocess.run([*git, *command], check=True, capture_output=True)
    assert project.list_outcomes("--diff=HEAD", code=0) == []
    assert "cannot compare" in project.run("--diff=missing", code=2)
    project.write(MODULE, SOURCE.replace("size < LIMIT", "LIMIT > size"))
    project.write(TESTS, PASSING + "    assert not admits(3)\n")
    assert project.list_outcomes("--diff=HEAD", code=0) == [(14, "killed")]
    project.write(TESTS, PASSING)
    project.write("broker_trio/new.py", "def new():\n    return True\n")
    assert project.list_outcomes("--diff=HEAD", code=1) == [(14, "survived"), (2, "unreached")]


@pytest.mark.parametrize(
    ("ending", "problem"),
    [
        ("    assert False", "fails without any mutant"),
        ("    os.mkdir('passes only once')", "fails without any mutant"),
        ("import missing", "No module named 'missing'"),
    ],
)
def test_failure_without_a_mutant_is_no_kill(project, ending, problem):
    project.write(TESTS, PASSING + ending)
    assert problem in project.run(MODULE, code=3)


def test_interruption_ends_the_running_test(project):
    project.write(TESTS, PASSING + "    os.mkdir(f'pid-{os.getpid()}')\n    while True: pass")
    with project.start(MODULE) as process:
        (mark,) = wait_for(lambda: list(project.root.glob("pid-*")), "the test's start")
        process.send_signal(signal.SIGINT)
        process.communicate()
    with pytest.raises(ProcessLookupError):
        os.kill(int(mark.name.removeprefix("pid-")), 0)


def test_own_operators_make_their_examples():
    mutating = pytest.importorskip("cosmic_ray.mutating")
    for operator in pytest.importorskip("tests.mutation.operators").OWN:
        for one in operator.examples():
            mutated = mutating.mutate_code(one.pre_mutation_code, operator(), one.occurrence)
            assert mutated == one.post_mutation_code
