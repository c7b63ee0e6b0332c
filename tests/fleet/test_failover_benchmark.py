"""The command of docs/benchmarks/failover.md measures one failover of our pair."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.fleet.controller import ROOT

pytestmark = [pytest.mark.fleet, pytest.mark.usefixtures("lab_can_run")]


def test_benchmark_sees_a_failover_without_a_loss(tmp_path: Path) -> None:
    out = tmp_path / "runs.json"
    one_run = ["--system", "floating", "--fault", "kill", "--runs", "1", "--out", out]
    subprocess.run([sys.executable, "-m", "tests.bench.failover", *one_run], cwd=ROOT, check=True)

    (run,) = json.loads(out.read_text())["runs"]
    assert (run["verdict"], run["lost"], run["two_writers"]) == ("pass", 0, 0), run
    assert run["moved"]
    assert f"| ours, floating address | 1 | {run['acknowledged']:,} |" in (
        out.with_suffix(".md").read_text()
    )
