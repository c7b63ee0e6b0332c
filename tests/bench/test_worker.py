"""Bounds the memory of an idle worker."""

import re

import pytest

from tests.bench.harness.servers import OurCluster
from tests.hostile import asks
from tests.unit.worker.processes import Processes

pytestmark = pytest.mark.bench
IDLE = """
from broker_trio.worker import Worker
app = Worker()
@app.handler("load", group="idle")
async def handle(order: dict): ...
"""


def test_an_idle_worker_takes_at_most_65_mb(tmp_path):
    (tmp_path / "idle.py").write_text(IDLE)
    with OurCluster(tmp_path) as cluster, Processes(tmp_path, cluster.nameserver.address) as run:
        cluster.start()
        assert cluster.ask(cluster.master, asks.send("load", b"{}", d="4")).code == 0
        _, page = run.worker("idle:app", "--http=0").wait_for("ready, in").get("/metrics")
    resident = float(re.search(r"(?m)^process_resident_memory_bytes (.+)", page)[1])
    assert 10 < resident / 1e6 <= 65
