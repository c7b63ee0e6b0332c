"""Checks Java's ways to send. Each case runs with and without a namespace."""

from collections import defaultdict
from typing import Any

from tests.interop.clusters import Cluster
from tests.interop.driver import Driver

QUEUES = 4  # of a topic that a Java producer creates: its own 4, the template's 8


def by_queue(results: list[dict[str, Any]]) -> dict[int, list[int]]:
    """Queue offsets of results or messages, by queue, in the order of the list."""
    found = defaultdict(list)
    for each in results:
        found[each["queueId"]].append(each["queueOffset"])
    return dict(found)


def bodies(messages: list[dict[str, Any]]) -> list[str]:
    return sorted(message["body"] for message in messages)


def numbered(count: int) -> list[str]:
    return sorted(f"m{number}" for number in range(count))


def synchronous_sends_fill_each_queue_densely(
    cluster: Cluster, any_driver: Driver, topic: str, group: str
) -> None:
    """The first send creates the topic; each result tells the offset at which the message lies."""
    results = any_driver.ask(cluster, "send", "sync", topic, 20)
    assert {result["status"] for result in results} == {"SEND_OK"}
    reported = by_queue(results)
    assert len(reported) == QUEUES, "queues take turns"
    assert len(any_driver.ask(cluster, "offsets", topic)) == QUEUES
    assert all(offsets == list(range(len(offsets))) for offsets in reported.values())
    messages = any_driver.ask(cluster, "pull", group, topic)
    assert bodies(messages) == numbered(20)
    assert by_queue(messages) == reported


def asynchronous_sends_each_call_back_with_success(
    cluster: Cluster, any_driver: Driver, topic: str, group: str
) -> None:
    """Fifty sends in flight on one connection get fifty different responses."""
    results = any_driver.ask(cluster, "send", "async", topic, 50)
    assert [result["status"] for result in results] == ["SEND_OK"] * 50
    assert len({(result["queueId"], result["queueOffset"]) for result in results}) == 50
    assert bodies(any_driver.ask(cluster, "pull", group, topic)) == numbered(50)


def one_way_sends_arrive(cluster: Cluster, any_driver: Driver, topic: str, group: str) -> None:
    """A synchronous send behind them on the same connection proves that they were handled."""
    any_driver.ask(cluster, "send", "oneway", topic, 20)
    any_driver.ask(cluster, "send", "sync", topic, 1, body="last")
    messages = any_driver.ask(cluster, "lite", group, topic, count=21)
    assert bodies(messages) == sorted([*numbered(20), "last0"])


def a_batch_lies_in_one_queue_without_a_gap(
    cluster: Cluster, any_driver: Driver, topic: str, group: str
) -> None:
    """One request carries ten messages; its result names each of them, and each reads alone."""
    (result,) = any_driver.ask(cluster, "send", "batch", topic, 10, tag="TagA", key="key")
    assert result["status"] == "SEND_OK"
    assert len(result["msgId"].split(",")) == 10
    assert len(set(result["offsetMsgId"].split(","))) == 10
    messages = any_driver.ask(cluster, "pull", group, topic)
    first = result["queueOffset"]
    assert by_queue(messages) == {result["queueId"]: list(range(first, first + 10))}
    assert [message["body"] for message in messages] == [f"m{number}" for number in range(10)]
    assert [message["keys"] for message in messages] == [f"key{number}" for number in range(10)]
    assert [message["offsetMsgId"] for message in messages] == result["offsetMsgId"].split(",")
