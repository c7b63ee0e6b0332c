"""Tests the count of unread messages, by group, that would be lost with a broker."""

from enum import IntEnum

import pytest

from broker_trio.client.admin import transactions
from broker_trio.client.admin.loss.counting import count_topic
from broker_trio.client.admin.loss.holdings import AllHoldings, Unread
from broker_trio.client.admin.loss.pending import counts_in
from broker_trio.client.admin.offsets import Lag
from broker_trio.client.admin.problems import NoSuchBroker
from broker_trio.client.errors import NoRoute
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.route import BrokerData, MessageQueue, TopicRouteData
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.bodies.offsets import OffsetWrapper
from broker_trio.wire.bodies.topic_config import TopicOffset
from tests.unit.client.admin.cluster import Running
from tests.unit.client.admin.dead_letters import all_of, with_dead


def queue(topic: str, queue_id: int = 0) -> MessageQueue:
    return MessageQueue(topic, "broker-b", queue_id)


def bounds(low: int, high: int) -> TopicOffset:
    return TopicOffset(low, high, 0)


def lag(group: str, **offsets: int) -> dict[str, Lag]:
    """A group's consumer offsets by topic, in queue 0."""
    table = {queue(topic): OffsetWrapper(consumer_offset=at) for topic, at in offsets.items()}
    return {group: Lag(group, table, 0.0, {})}


def test_a_group_without_an_offset_has_read_nothing() -> None:
    """It stands at the beginning of a queue that it never committed in."""
    queues = {queue("orders"): bounds(3, 10), queue("orders", 1): bounds(0, 4)}
    found = count_topic("orders", queues, lag("billing", orders=8))
    assert (found.messages, found.unread_by) == (11, {"billing": 2 + 4})


def test_expired_messages_do_not_count_as_unread() -> None:
    assert count_topic("t", {queue("t"): bounds(5, 9)}, lag("g", t=1)).unread == 4


@pytest.mark.rocketmq(brokers=2)
async def test_count_is_refused_while_another_broker_of_the_topic_has_no_master(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That broker may be the only one that knows a group, which has read nothing at this one."""
    await cluster.topic("orders")
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    await cluster.send("orders", b"1")
    await cluster.commit(1)
    holdings = AllHoldings(cluster.calls, cluster.nameservers)
    assert (await holdings.of("broker-a")).unread == []
    real = cluster.nameservers.route

    def depose(data: BrokerData) -> BrokerData:
        left = {1: "127.0.0.1:1"} if data.broker_name == "broker-b" else data.broker_addrs
        return BrokerData(data.cluster, data.broker_name, left)

    async def route(topic: str) -> TopicRouteData:
        found = await real(topic)
        return TopicRouteData(found.queue_datas, [depose(each) for each in found.broker_datas])

    monkeypatch.setattr(cluster.nameservers, "route", route)
    with pytest.raises(NoRoute, match="broker broker-b has no master"):
        await holdings.of("broker-a")


async def test_topics_without_readers_are_listed_separately(cluster: Running) -> None:
    await cluster.topic("audit")
    await cluster.topic("empty")
    await cluster.send("audit", b"1")
    address = cluster.brokers["broker-a"].address
    await cluster.admin.offsets.commit("TOOLS_CONSUMER", cluster.queue("audit", 0), address, 0)
    found = await AllHoldings(cluster.calls, cluster.nameservers).of("broker-a")
    assert (found.unowned, found.unread) == ([Unread("", "audit", 1)], [])


def test_delays_are_counted_over_all_levels() -> None:
    """Next to deliver and end of each level; what is no pair of numbers says nothing."""
    info = {"scheduleMessageOffset_1": "3,5", "scheduleMessageOffset_3": "0,4", "putTps": "1,9"}
    assert counts_in({**info, "scheduleMessageOffset_9": "x,4"})[0].messages == 2 + 4


@pytest.mark.rocketmq(brokers=2, nameservers=2)
async def test_a_cluster_tells_it_until_nothing_is_left(cluster: Running) -> None:
    """Messages nobody reads, then unread ones of a group, then none; a drain shows everywhere."""
    holdings = AllHoldings(cluster.calls, cluster.nameservers)
    assert (await holdings.of("broker-b")).is_empty
    await cluster.topic("orders")
    await cluster.admin.topics.put(TopicConfig("audit", 1, 1), broker="broker-b")
    assert (await holdings.of("broker-b")).only_here == ["audit"]
    assert (await holdings.of("broker-a")).only_here == []
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    await cluster.send("orders", b"1", broker="broker-b")
    await cluster.send("orders", b"2", broker="broker-a")
    assert (await holdings.of("broker-b")).unowned == [Unread("", "orders", 1)]
    await cluster.commit(1, broker="broker-a")
    assert (await holdings.of("broker-b")).unread == [Unread("billing", "orders", 1)]
    await cluster.commit(1, broker="broker-b")
    found = await holdings.of("broker-b")
    assert found.is_empty
    assert list(found.writable.values()) == [True, True]
    await cluster.admin.statistics.let_write("broker-b", writable=False)
    assert list((await holdings.writable("broker-b")).values()) == [False, False]
    assert list((await holdings.writable("broker-a")).values()) == [True, True]


async def test_dead_letter_that_was_sent_back_is_held_only_as_a_retry(cluster: Running) -> None:
    holdings = AllHoldings(cluster.calls, cluster.nameservers)
    await with_dead(cluster, 3)
    await all_of(cluster, wanted=lambda message: message.body == b"1")
    found = await holdings.of("broker-a")
    assert found.dead_letters == [Unread("billing", "%DLQ%billing", 2)]
    assert Unread("billing", "%RETRY%billing", 1) in found.unread
    await all_of(cluster)
    assert (await holdings.of("broker-a")).dead_letters == []


async def test_a_delayed_message_is_held(cluster: Running) -> None:
    """It counts until it was delivered, and its topic's reader counts it from then on."""
    await cluster.topic("orders")
    await cluster.send("orders", b"later", DELAY="5")
    found = await AllHoldings(cluster.calls, cluster.nameservers).of("broker-a")
    assert (found.delayed, found.unowned) == (1, [])


async def test_an_undecided_transaction_is_held(cluster: Running, monkeypatch) -> None:
    """A broker that does not know the request, as Apache's, still shows its other holdings."""
    holdings = AllHoldings(cluster.calls, cluster.nameservers)
    await cluster.topic("orders")
    await cluster.send("orders", b"paid", TRAN_MSG="true", PGROUP="shop")
    found = await holdings.of("broker-a")
    assert not found.is_empty
    assert found.undecided == [Unread("shop", "orders", 1)]
    monkeypatch.setattr(
        transactions, "RequestCode", IntEnum("Unknown", {"LIST_TRANSACTIONS": 26399})
    )
    assert (await holdings.of("broker-a")).is_empty


async def test_an_unknown_broker_is_named_with_those_that_exist(cluster: Running) -> None:
    with pytest.raises(NoSuchBroker, match="broker-x"):
        await AllHoldings(cluster.calls, cluster.nameservers).of("broker-x")
