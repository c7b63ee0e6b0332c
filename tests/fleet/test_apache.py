"""Benchmarks the failover of Apache's pair; test_automatic_failover.py has the same for ours."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from broker_trio.ops.lab.plan import LabError
from tests.bench.failover import Bench, started
from tests.bench.peers import missing
from tests.fleet.plays import figure
from tests.interop.cache import give_up

pytestmark = pytest.mark.fleet


@pytest.fixture(scope="module")
def bench(
    lab_can_run: None, bundle: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Bench]:
    """Apache with its controller, on hosts with Java and jars mounted into them."""
    if reason := missing():
        give_up(reason)
    with started("controller", tmp_path_factory.mktemp("apache") / "runs", bundle) as made:
        yield made


def test_the_hosts_run_this_machines_java(bench: Bench) -> None:
    """From a directory in which they can write nothing."""
    java = "/opt/apache/jdk/bin/java"
    assert "17" in bench.lab.execute("broker-a0", java, "-version").stderr
    with pytest.raises(LabError, match="Read-only file system"):
        bench.lab.execute("broker-a0", "touch", "/opt/apache/jars/new")


def test_the_benchmark_sees_a_failover(bench: Bench) -> None:
    """Without anybody's command, and without a loss for either client."""
    made = bench.run("kill")
    figure("failover", **made)
    assert (made["verdict"], made["lost"], made["two_writers"]) == ("pass", 0, 0), made
    assert made["moved"]
