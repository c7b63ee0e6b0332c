"""Tabulates how long Java clients pause in a failover behind HAProxy.

A power loss needs real hosts. So the fleet's tests, which bound these pauses, also measure them.
"""

import json
import os
import subprocess
import sys

from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.fleet.controller import ROOT

TESTS = "tests/fleet/test_pair_balancer.py"
FAULTS = {
    "Java, HAProxy, killed": "master killed",
    "Java, HAProxy, powerless": "master's host loses power",
}


def measure(run: Run) -> Table:
    file = run.make_directory() / "figures.json"
    chosen = run.choose("java_follows_a_", quick="java_follows_a_killed_master")
    command = [sys.executable, "-m", "pytest", "-m", "fleet", "-n0", "-s", "-k", chosen, TESTS]
    variables = {
        "BROKER_TRIO_FIGURES": str(file),
        "BROKER_TRIO_REQUIRE_FLEET": "1",
        "BROKER_TRIO_REQUIRE_INTEROP": "1",
    }
    subprocess.run(command, cwd=ROOT, env=os.environ | variables, stdout=sys.stderr, check=True)
    rows = [
        [FAULTS[line["figure"]], line["sends_s"], line["failed"], line["consumer_s"]]
        for line in map(json.loads, file.read_text().splitlines())
        if line.get("figure") in FAULTS
    ]
    assert len(rows) == run.choose(len(FAULTS), quick=1), rows
    return Table(["fault", "producer: pause, s", "failed sends", "consumer: pause, s"], rows)
