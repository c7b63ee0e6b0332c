"""A topic was deleted at brokers only, as `mqadmin` may, and the nameserver still has its route."""

from collections.abc import Iterator

import pytest

from broker_trio.model.codes import RequestCode
from broker_trio.wire.headers.admin import DeleteTopicRequestHeader
from tests.unit.cli.live import Live, live
from tests.unit.client.admin.cluster import Running

BOTH = ["broker-a", "broker-b"]


@pytest.fixture
def cluster() -> Iterator[Live]:
    with live(brokers=2) as running:
        running.run("topic", "create", "orders", "--queues", "2")
        yield running


def delete_at(cluster: Live, brokers: list[str]) -> None:
    async def delete(running: Running) -> None:
        header = DeleteTopicRequestHeader(topic="orders")
        for name in brokers:
            code = RequestCode.DELETE_TOPIC_IN_BROKER
            await running.calls.ask(cluster.brokers[name], code, header)

    cluster.do(delete)
    assert [row["name"] for row in cluster.json("topic", "route", "orders")["brokers"]] == BOTH


@pytest.mark.parametrize("brokers", [BOTH, BOTH[1:]])
def test_deletion_removes_the_route(cluster: Live, brokers: list[str]) -> None:
    delete_at(cluster, brokers)
    cluster.run("topic", "delete", "orders")
    assert cluster.json("topic", "list")["topics"] == []


def test_deletion_still_counts_the_other_broker(cluster: Live) -> None:
    cluster.do(lambda it: it.send("orders", b"x"))
    delete_at(cluster, BOTH[1:])
    loss = cluster.json("topic", "delete", "orders", code=3)["loss"]
    assert (loss["messages"], loss["uncounted"]) == (1, {})


@pytest.mark.parametrize("options", [(), ("--lite",), ("--retention", "1h")])
@pytest.mark.parametrize("brokers", [BOTH, BOTH[1:]])
def test_creation_brings_the_topic_back(
    cluster: Live, brokers: list[str], options: tuple[str, ...]
) -> None:
    delete_at(cluster, brokers)
    cluster.run("topic", "create", "orders", *options)
    assert list(cluster.do(lambda it: it.admin.topics.configs("orders"))) == BOTH


def test_change_says_that_only_the_route_is_left(cluster: Live) -> None:
    delete_at(cluster, BOTH)
    error = cluster.run("topic", "change", "orders", "--queues", "4", code=1).stderr
    assert "only its route is left" in error
