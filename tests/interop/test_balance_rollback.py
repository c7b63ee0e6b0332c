"""Release 0.8.0 opens a store with tallies, and what it moves is not counted afterwards."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from broker_trio.client import blocking
from tests.bench import peers
from tests.unit.cli.commands import invoke

RELEASE = "e414c153"
ROOT = Path(__file__).parents[2]


@pytest.fixture
def release(tmp_path: Path) -> Path:
    """A directory with the package of the older release."""
    words = ["git", "archive", RELEASE, "broker_trio"]
    archive = subprocess.run(words, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"this checkout lacks the commit {RELEASE}: git fetch --unshallow")
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive.stdout, check=True)
    return tmp_path


@contextmanager
def running(package: Path, data: Path) -> Iterator[str]:
    """A broker of the package in this directory; yields its nameserver."""
    broker = peers.start_ours(data, settings={"PYTHONPATH": str(package), "PYTHONSAFEPATH": "1"})
    try:
        yield broker.nameserver
    finally:
        broker.stop()


def run(nameserver: str, *words: str) -> str:
    return invoke(*words, "-n", nameserver, code=0).stdout


def lag_of(nameserver: str) -> dict:
    return json.loads(run(nameserver, "group", "lag", "g", "--json"))["groups"][0]


def test_a_rollback_keeps_the_offsets_and_makes_the_skips_unknown(
    release: Path, tmp_path: Path
) -> None:
    data = tmp_path / "data"
    with running(ROOT, data) as nameserver:
        run(nameserver, "topic", "create", "t", "--queues", "1")
        run(nameserver, "group", "create", "g")
        with blocking.connect(nameserver) as mq:
            for _ in range(5):
                mq.send("t", "x")
        run(nameserver, "offset", "reset", "g", "t", "--queue", "0", "--to-offset", "2", "--yes")
        (balance,) = lag_of(nameserver)["balances"]
        assert balance["skipped_by_cause"]["reset"] == 2
    with running(release, data) as nameserver:
        lag = lag_of(nameserver)
        (balance,) = lag["balances"]
        assert (lag["lag"], balance["unknown"], balance["skipped"]) == (3, 2, None)
        run(nameserver, "offset", "reset", "g", "t", "--queue", "0", "--to-offset", "4", "--yes")
    with running(ROOT, data) as nameserver:
        (balance,) = lag_of(nameserver)["balances"]
        assert (balance["waiting"], balance["unknown"], balance["skipped"]) == (1, 4, None)
