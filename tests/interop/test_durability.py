"""Brokers that stop and that are killed: groups go on where they were, no acknowledged send lost.

These tests have servers of their own, because they end them.
"""

import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.interop import raw
from tests.interop.clusters import Cluster, ServerProcess, start_broker, start_nameserver
from tests.interop.driver import Driver
from tests.interop.numbered_bodies import numbered, numbers

Start = Callable[..., tuple[Cluster, ServerProcess]]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """A function that starts a cluster and gives its broker to stop and to start."""
    servers: list[ServerProcess] = []

    def starter(**settings: str) -> tuple[Cluster, ServerProcess]:
        nameserver = start_nameserver("ours", tmp_path / "nameserver")
        servers.append(nameserver)
        broker = start_broker("ours", tmp_path / "broker", nameserver.address, **settings)
        servers.append(broker)
        return Cluster("ours", nameserver.address, broker.address, "broker-a"), broker

    yield starter
    for server in reversed(servers):
        server.stop(kill=True)


def test_groups_go_on_where_they_were_after_a_clean_restart(
    start: Start, driver: Driver, topic: str, group: str
) -> None:
    """Messages, committed offsets and topics are there again; consumers that stayed go on."""
    cluster, broker = start()
    stays, leaves = f"{group}-stays", f"{group}-leaves"
    driver.ask(cluster, "send", "sync", topic, 20)
    for name in (stays, leaves):
        driver.ask(cluster, "subscribe", name, topic, group=name)
        assert numbers(driver.ask(cluster, "got", name, count=20)) == numbered(20)
    driver.ask(cluster, "stop", leaves)
    before = driver.ask(cluster, "offsets", topic)

    broker.restart()

    assert driver.ask(cluster, "offsets", topic) == before
    driver.ask(cluster, "send", "sync", topic, 10, body="after")
    driver.ask(cluster, "subscribe", leaves, topic, group=leaves)
    assert numbers(driver.ask(cluster, "got", leaves, count=10)) == numbered(10, "after")
    expected, seen = {*numbered(20), *numbered(10, "after")}, set[str]()
    end = time.monotonic() + 20
    while seen != expected:  # what it had not committed comes to it twice
        assert time.monotonic() < end, expected - seen
        seen = set(numbers(driver.ask(cluster, "got", stays, count=30)))
    for name in (stays, leaves):
        driver.ask(cluster, "stop", name)


@pytest.mark.parametrize("flush", ["SYNC_FLUSH", "ASYNC_FLUSH"])
def test_nothing_acknowledged_is_missing_after_kill_9_under_load(
    start: Start, driver: Driver, topic: str, group: str, flush: str
) -> None:
    """Eight threads send while the broker is killed and started again on what it left.

    A process that dies loses nothing that it wrote, so this holds in both flush modes.
    """
    cluster, broker = start(flush=flush)
    driver.ask(cluster, "send", "sync", topic, 4, body="before")
    load = driver.start(cluster, "send", "until", topic, 0)
    raw.wait_for_messages(cluster.broker, topic, 200, 120)
    broker.restart(kill=True)
    restarted = time.time() * 1_000
    raw.wait_for_messages(cluster.broker, topic, 200, 120)
    driver.ask(cluster, "enough", topic)
    reported = load.result(30)
    assert reported["failed"] > 0, "the kill was noticed"
    assert reported["last"] > restarted, "the load went on afterwards"
    assert len(reported["acked"]) > 100

    messages = driver.ask(cluster, "pull", group, topic)
    stored = [message["body"] for message in messages]
    assert set(reported["acked"]) <= set(stored)
    assert set(numbered(4, "before")) <= set(stored)
    offsets: dict[int, list[int]] = {}
    for message in messages:
        offsets.setdefault(message["queueId"], []).append(message["queueOffset"])
    assert all(found == list(range(len(found))) for found in offsets.values()), "dense, in order"
