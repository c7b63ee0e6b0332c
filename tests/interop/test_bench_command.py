"""`bench` against brokers of both makes: every message that is measured is one that was there."""

import json
import subprocess
import sys
from typing import Any

import pytest

from broker_trio.client import blocking
from tests.interop.clusters import PATIENT, Cluster

COUNT, TASKS = 400, 8  # each task may have one more in flight at the end
# A count and no duration, so that the speed of the broker and of this machine decide nothing.
LOAD = ("--count", str(COUNT), "--tasks", str(TASKS), "--warm-up", "0", "--timeout", "30")


def bench(cluster: Cluster, *words: str) -> dict[str, Any]:
    done = subprocess.run(
        [sys.executable, "-m", "broker_trio", "bench", *words, "--json", "-n", cluster.nameserver],
        capture_output=True, timeout=120, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr.decode()
    reported: dict[str, Any] = json.loads(done.stdout)
    return reported


@pytest.fixture
def created(cluster: Cluster, topic: str) -> str:
    """The topic, with one message: the first send can take long on a broker that is cold."""
    with blocking.connect(cluster.nameserver, **PATIENT) as mq:
        mq.send(topic, b"." * 128)
    return topic


def test_bench_consumes_every_produced_message(cluster: Cluster, created: str) -> None:
    """Produce, then catch up: the same number, and rates that add up."""
    sent = bench(cluster, "produce", created, *LOAD)
    assert sent["errors"] == {}
    assert sent["rate"] == pytest.approx(sent["messages"] / sent["seconds"], rel=1e-3)  # rounded
    got = bench(cluster, "consume", created)
    assert COUNT <= sent["messages"] < got["messages"] <= sent["messages"] + 1 + TASKS
    assert got["bytes"] == got["messages"] * 128


def test_end_to_end_is_measured_from_when_it_was_due(cluster: Cluster, created: str) -> None:
    """Everything is delivered, and nothing before it was sent."""
    reported = bench(cluster, "e2e", created, "--rate", "200", *LOAD)
    sends, delivered = reported["sends"], reported["delivered"]
    assert (sends["errors"], delivered["acknowledged_and_not_delivered"]) == ({}, 0)
    assert COUNT <= delivered["messages"] <= COUNT + TASKS
    assert delivered["due_ms"]["p50"] >= delivered["service_ms"]["p50"]
    assert delivered["service_ms"]["max"] > sends["service_ms"]["min"]
