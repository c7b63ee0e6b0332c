"""Measures the Python client beside that of the previous release, against the same broker."""

import json
import os
import subprocess
from functools import partial
from pathlib import Path

from broker_trio import __version__
from tests import releases
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import OURS, PREVIOUS, OurCluster, environment_for
from tests.bench.harness.turns import Figures

PROGRAM = Path(__file__).with_name("client_load.py")
LOADS = {
    "serial": "`send`, one at a time",
    "concurrent": "`send`, 64 in flight",
    "traced": "the same; only ours has OpenTelemetry's API installed",
    "send_batch": "`send_batch` of 32, 4 in flight",
    "each": "consuming one by one",
    "handler": "consuming with a handler, by `each`",
    "worker": "consuming with a worker's handler",
    "batches": "consuming in `batches` of 100",
}


def measure(run: Run) -> Table:
    def take_turn(backend: str, version: str) -> Figures:
        command = [releases.python_with(version), "-P", PROGRAM, cluster.nameserver.address]
        command += [backend.lower(), str(run.choose(10, quick=1))]
        environment = os.environ | environment_for(version)
        return json.loads(subprocess.check_output(command, env=environment, timeout=300))

    cluster = run.start(OurCluster)
    run.isolate(cluster, cluster.master)
    sides = {OURS: __version__, PREVIOUS: PREVIOUS}
    rows = []
    for backend in ("asyncio", "Trio"):
        rounds = run.take_turns(backend, sides, partial(take_turn, backend))
        for load, title in LOADS.items():
            rate = rounds.median(OURS, f"{load}_per_s")
            ratio = rounds.ratio(OURS, PREVIOUS, f"{load}_us")
            rows.append([title, backend, rate, rounds.median(OURS, f"{load}_us"), ratio])
    head = ["load", "on", "messages a second", "CPU time for a message, µs"]
    return Table([*head, f"ours ÷ {PREVIOUS}"], rows)
