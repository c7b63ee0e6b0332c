"""Checks Java's push consumer. Each case runs with and without a namespace."""

from collections import Counter, defaultdict

from tests.interop.clusters import Cluster
from tests.interop.driver import Driver
from tests.interop.numbered_bodies import numbered, numbers
from tests.waiting import wait_for

QUEUES = 4  # of a topic that a Java producer creates by sending


def make(driver: Driver, cluster: Cluster, topic: str) -> None:
    """An empty topic, so that consumers can share its queues before the first message."""
    words = f"updateTopic -b {cluster.broker} -t {topic} -r {QUEUES} -w {QUEUES}".split()
    assert "success" in driver.ask(cluster, "mqadmin", *words)


def name_of(group: str, number: int) -> str:
    """A consumer's name in the driver."""
    return f"{group}-{number}"


def broadcasting_gives_every_instance_every_message(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Both instances hold all queues at the same time."""
    driver.ask(cluster, "send", "sync", topic, 20)
    names = [name_of(group, number) for number in (1, 2)]
    for name in names:
        driver.ask(cluster, "subscribe", name, topic, group=group, model="BROADCASTING")
    for name in names:
        assert len(driver.ask(cluster, "queues", name, count=QUEUES)) == QUEUES
        assert numbers(driver.ask(cluster, "got", name, count=20)) == numbered(20)
    for name in names:
        assert len(driver.ask(cluster, "stop", name)) == 20


def orderly_consumers_keep_each_queue_in_order_and_share_none(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """The broker's locks give each queue to one instance, which sees it in the order sent."""
    make(driver, cluster, topic)
    names = [name_of(group, number) for number in (1, 2)]
    for name in names:
        driver.ask(cluster, "subscribe", name, topic, group=group, ordered="true")
    held: list[list[int]] = []

    def are_shared() -> bool:
        """Half of the queues may be what an instance has in the middle of a rebalance."""
        held[:] = [driver.ask(cluster, "queues", name, count=QUEUES // 2) for name in names]
        return sorted(held[0] + held[1]) == list(range(QUEUES))

    wait_for(are_shared, "each queue at one instance", 60)
    driver.ask(cluster, "send", "ordered", topic, 60)
    seen: dict[int, list[int]] = defaultdict(list)
    for name, queues in zip(names, held, strict=True):
        mine = [queue for queue in queues if queue < 3]  # `ordered` sends to queues 0, 1 and 2
        for message in driver.ask(cluster, "got", name, count=20 * len(mine)):
            assert message["queueId"] in mine
            seen[message["queueId"]].append(int(message["body"][1:]))
    for name in names:
        driver.ask(cluster, "stop", name)
    assert {queue: len(order) for queue, order in seen.items()} == {0: 20, 1: 20, 2: 20}
    assert all(order == sorted(order) for order in seen.values())


def a_message_that_succeeds_on_its_second_try_does_not_come_a_third_time(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Ten messages fail once each: twenty deliveries, and none follows within a second."""
    driver.ask(cluster, "send", "sync", topic, 10)
    driver.ask(cluster, "subscribe", group, topic, group=group, fail=1, level=1)
    driver.ask(cluster, "got", group, count=20)
    messages = driver.ask(cluster, "got", group, count=21, ms=1_500)
    tries = Counter((message["body"], message["reconsumeTimes"]) for message in messages)
    assert tries == {(f"m{number}", again): 1 for number in range(10) for again in (0, 1)}
    driver.ask(cluster, "stop", group)


def a_delayed_message_arrives_when_it_is_due(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Level 1 is a second: not sooner, hardly later, under its own topic and its own key."""
    driver.ask(cluster, "send", "sync", topic, 1, body="create")
    driver.ask(cluster, "subscribe", group, topic, group=group)
    driver.ask(cluster, "got", group, count=1)
    (result,) = driver.ask(cluster, "send", "sync", topic, 1, delay=1)
    assert result["status"] == "SEND_OK"
    message = driver.ask(cluster, "got", group, count=2)[1]
    assert (message["body"], message["topic"]) == ("m0", topic)
    assert message["msgId"] == result["msgId"]
    assert 900 <= message["at"] - message["born"] < 5_000
    driver.ask(cluster, "stop", group)
