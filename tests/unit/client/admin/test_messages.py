"""Stored messages through the admin client, against a real broker."""

import zlib

import pytest

from broker_trio.client.admin.problems import ForeignMessageId, NoSuchMessage
from broker_trio.client.admin.verdicts import judge_filter, judge_in_queue
from broker_trio.client.errors import BrokerRefused
from broker_trio.model.message import MessageExt, SysFlag
from broker_trio.model.subscription import build_subscription
from broker_trio.wire.bodies.offsets import OffsetWrapper, UndeliveredRange
from tests.unit.client.admin.cluster import Running
from tests.unit.incomplete_index import INCOMPLETE, make_index_incomplete


async def test_a_message_is_found_by_each_of_its_names(cluster: Running) -> None:
    """By offset id, by key, by its own id, by time, by offset; it is called as its producer did."""
    await cluster.topic("orders")
    found = cluster.admin.messages
    message_id = await cluster.send("orders", b"one", key="k1 k2", uniq="U1")
    await cluster.send("orders", b"two", key="k3", uniq="U2")
    one = await found.by_id(message_id)
    assert (one.body, one.keys) == (b"one", ["k1", "k2"])
    assert (one.message_id, one.offset_message_id) == ("U1", message_id)
    assert [m.body for m in await found.by_key("orders", "k2")] == [b"one"]
    assert [m.body for m in await found.by_key("orders", "U2", unique=True)] == [b"two"]
    at = one.store_timestamp_ms
    assert [m.body for m in await found.by_time("orders", at, 1 << 60, 1)] == [b"one"]
    assert await found.by_time("orders", 0, at - 1, 10) == []
    assert [m.body for m in await found.newest("orders", 1)] == [b"two"]
    assert [m.body for m in await found.newest("orders", 1, offset=0)] == [b"one"]


@pytest.mark.rocketmq(brokers=2)
async def test_one_incomplete_index_is_not_hidden_by_another_brokers_response(cluster: Running):
    await cluster.topic("orders")
    await cluster.send("orders", b"one", key="k", uniq="U1")
    await cluster.send("orders", b"two", key="k", uniq="U2", broker="broker-b")
    make_index_incomplete(cluster.rocketmq.parts("broker-b").store)
    by_key = cluster.admin.messages.by_key
    assert [m.body for m in await by_key("orders", "U1", unique=True)] == [b"one"]
    for key, is_unique in (("k", False), ("U2", True)):
        with pytest.raises(BrokerRefused, match=INCOMPLETE):
            await by_key("orders", key, unique=is_unique)


async def test_a_walk_goes_over_pages_and_stops_at_its_end(cluster: Running) -> None:
    """More than one page, and nothing beyond the end that was asked for."""
    await cluster.topic("orders")
    for number in range(70):
        await cluster.send("orders", b"%d" % number)
    queue, address = cluster.queue("orders"), cluster.brokers["broker-a"].address
    walk = cluster.admin.messages.walk(queue, address, 3, 68)
    assert [int(message.body) async for message in walk] == list(range(3, 68))


async def test_unknown_id_error_names_the_broker(cluster: Running) -> None:
    """The broker's own text is in the error."""
    await cluster.topic("orders")
    message_id = await cluster.send("orders", b"one")
    with pytest.raises(NoSuchMessage, match="has none at 255 of its log"):
        await cluster.admin.messages.by_id(message_id[:-2] + "FF")
    with pytest.raises(ForeignMessageId, match="8 characters"):
        await cluster.admin.messages.by_id("nonsense")


async def test_compressed_bodies_are_shown_as_they_were(cluster: Running) -> None:
    """zlib is inflated, in all reads."""
    await cluster.topic("orders")
    packed = zlib.compress(b"hello " * 100)
    await cluster.send("orders", packed, sys_flag=SysFlag.COMPRESSED)
    (message,) = await cluster.admin.messages.newest("orders", 1)
    assert message.body == b"hello " * 100


UNSEEN = [UndeliveredRange(5, 6, "unknown")]


@pytest.mark.parametrize(
    ("offset", "undelivered", "expression", "verdict"),
    [
        (6, [], "*", "consumed"),
        (5, [], "*", "waiting"),
        (0, [], "TagA", "waiting"),
        (0, [], "TagB", "other tags"),
        (6, [], "TagB", "consumed"),  # by an earlier filter
        (6, UNSEEN, "*", "passed"),
        (6, None, "*", "passed"),  # at Apache's broker
    ],
)
def test_message_state_follows_from_the_group_offset_and_the_tally(
    offset: int, undelivered: list[UndeliveredRange] | None, expression: str, verdict: str
) -> None:
    """Offset 5 with TagA, for groups that stand and subscribe differently."""
    message = MessageExt(
        topic="orders", queue_id=0, queue_offset=5, physical_offset=0, properties={"TAGS": "TagA"}
    )
    progress = OffsetWrapper(broker_offset=9, consumer_offset=offset, undelivered=undelivered)
    unwanted = judge_filter(message, build_subscription("orders", expression))
    assert judge_in_queue(message, progress, None, unwanted).verdict == verdict
