"""The package works where nothing but its own dependencies is installed, in each way to get it.

Each test makes an empty environment, installs into it, and runs a cluster, a send and a read.
"""

import json
import os
import re
import subprocess
import tomllib
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
WAIT_S = 300.0
ALONE = {"PYTHONPATH": "", "VIRTUAL_ENV": "", "PYTHONSAFEPATH": "1"}
"""Nothing of the checkout's environment reaches the programs."""

BATCH = """
import sys
from broker_trio.client import blocking

with blocking.connect(sys.argv[1]) as mq:
    with mq.subscribe("hello", group="scripts", start="first") as messages:
        with messages.handling(next(messages.batches(3, wait_s=0.1))) as batch:
            print(batch[0].topic)
"""


def run(*words: str | Path, cwd: Path, stdin: str = "") -> str:
    """What the command prints; its whole output where it fails."""
    done = subprocess.run(
        [str(word) for word in words], cwd=cwd, input=stdin, capture_output=True, text=True,
        check=False, timeout=WAIT_S, env={**os.environ, **ALONE},
    )  # fmt: skip
    assert done.returncode == 0, f"{words}\n{done.stdout}\n{done.stderr}"
    return done.stdout


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """The files that git has: what lies about in a checkout is not published."""
    run("git", "clone", "-q", ROOT, tmp_path / "source", cwd=tmp_path)
    return tmp_path / "source"


def installed(folder: Path, *what: str) -> Path:
    """The `broker-trio` of a new environment with nothing else in it."""
    run("uv", "venv", "-q", folder / "env", cwd=folder)
    python = folder / "env" / "bin" / "python"
    run("uv", "pip", "install", "-q", "--python", python, *what, cwd=folder)
    return folder / "env" / "bin" / "broker-trio"


def sends_and_reads(command: Path, folder: Path) -> None:
    """A pair and its nameserver start; what one command sends, another one and a script read."""
    ports = ["--nameserver-port", "0", "--broker-port", "0"]
    with subprocess.Popen(
        [command, "up", "--ephemeral", "--json", *ports], stdout=subprocess.PIPE, text=True,
        cwd=folder, env={**os.environ, **ALONE},
    ) as up:  # fmt: skip
        try:
            assert up.stdout is not None
            told = up.stdout.readline()
            assert told, "up ended before it was ready"
            there = ["-n", json.loads(told)["nameservers"][0]]
            run(command, "produce", "hello", *there, cwd=folder, stdin="one\ntwo\n")
            group = ["--group", "readers", "--from-first", "--count", "2"]
            read = run(command, "consume", "hello", *group, *there, cwd=folder)
            assert sorted(read.split()) == ["one", "two"]
            python = command.with_name("python")
            assert run(python, "-c", BATCH, there[1], cwd=folder) == "hello\n"
        finally:
            up.terminate()
            assert up.wait(60) == 0


@pytest.mark.parametrize(
    ("compiler", "missing"), [("cc", ""), ("no-such-cc", "No module named '_broker_trio_native'")]
)
def test_a_wheel_is_all_that_a_user_needs(source: Path, tmp_path: Path, compiler, missing):
    """The one file that is handed on, without a checkout."""
    run(
        "env", f"CC={compiler}", "uv", "build", "-q", "--wheel", "-o", tmp_path / "dist", cwd=source
    )
    (wheel,) = (tmp_path / "dist").glob("*.whl")
    command = installed(tmp_path, str(wheel))
    sends_and_reads(command, tmp_path)
    asked = "from broker_trio import native; print(native.WHY_MISSING)"
    assert run(command.with_name("python"), "-c", asked, cwd=tmp_path).strip() == missing


def test_a_git_url_is_all_that_a_user_needs(tmp_path: Path):
    """As `uvx --from git+URL broker-trio up` does it."""
    sends_and_reads(installed(tmp_path, f"git+{ROOT.as_uri()}"), tmp_path)


def test_the_lowest_versions_that_are_allowed_work(source: Path, tmp_path: Path):
    """Each bound in `pyproject.toml` is one that was tried."""
    command = installed(tmp_path, "--resolution", "lowest-direct", str(source))
    python = command.with_name("python")
    told = run("uv", "pip", "list", "--format", "json", "--python", python, cwd=tmp_path)
    versions = {each["name"]: each["version"] for each in json.loads(told)}
    project = tomllib.loads((source / "pyproject.toml").read_text())["project"]
    for name, lowest in re.findall(r"([\w-]+)\S*>=([\d.]+)", "\n".join(project["dependencies"])):
        assert f"{versions[name]}.".startswith(f"{lowest}."), name
    sends_and_reads(command, tmp_path)
