"""A broker that should be asked is either asked or reported, also after it has left the routes."""

import pytest

from broker_trio.client.admin.partial import PartialAnswer, allow_partial, report_limit
from broker_trio.model.topic import TopicConfig
from tests.unit.client.admin.cluster import Running
from tests.waiting import until

pytestmark = [pytest.mark.trio, pytest.mark.rocketmq(brokers=2)]


async def echo(address: str) -> str:
    return address


async def lose_broker_b(cluster: Running) -> None:
    await cluster.topic("orders")
    await cluster.admin.topics.put(TopicConfig("only-on-a", 1, 1), broker="broker-a")
    await cluster.rocketmq.kill_broker("broker-b")
    table = cluster.rocketmq.machines.app("nameserver-1").table
    await until(lambda: "broker-b" not in table.brokers)


@pytest.mark.parametrize("topic", ["", "orders", "%DLQ%billing"])
async def test_a_broker_that_left_the_routes_is_not_left_out_in_silence(
    cluster: Running, topic: str
) -> None:
    await lose_broker_b(cluster)
    with pytest.raises(PartialAnswer, match="broker-b: no replica of broker-b is registered"):
        await cluster.admin.brokers.read_each(echo, topic)


async def test_a_caller_that_allows_it_gets_the_rest_and_what_is_missing(cluster: Running) -> None:
    await lose_broker_b(cluster)
    with allow_partial() as omissions:
        asked = await cluster.admin.brokers.read_each(echo, "orders")
    assert (list(asked.answers), list(omissions.brokers)) == (["broker-a"], ["broker-b"])


async def test_a_broker_that_never_had_the_topic_is_not_missed(cluster: Running) -> None:
    await lose_broker_b(cluster)
    assert not (await cluster.admin.brokers.read_each(echo, "only-on-a")).problems


async def test_a_broker_that_was_drained_is_not_missed(cluster: Running) -> None:
    await lose_broker_b(cluster)
    statistics = cluster.admin.statistics
    await statistics.let_write("broker-b", writable=False, moves_keys=True, accept_loss=True)
    assert await cluster.admin.brokers.absent() == []
    assert not (await cluster.admin.brokers.read_each(echo, "orders")).problems


async def test_only_a_limit_that_nobody_chose_is_a_failure() -> None:
    report_limit("messages", "there are more", is_chosen=True)
    with pytest.raises(PartialAnswer):
        report_limit("messages", "there are more")
