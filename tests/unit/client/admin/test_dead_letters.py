"""Tests how the admin client lists dead letters, counts them by cause and sends them back."""

import pytest
import trio

from broker_trio.broker.produce import send_back
from broker_trio.client.admin.dead_letters import cause_of
from broker_trio.client.admin.problems import NoSuchGroup
from broker_trio.client.admin.send_back import OrderedGroup
from broker_trio.client.errors import BrokerRefused
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.message import MessageExt
from broker_trio.wire.bodies.lock import LockRequest, encode_lock_request
from tests.unit.client.admin.cluster import Running
from tests.unit.client.admin.dead_letters import all_of, with_dead


async def test_dead_letters_are_listed_peeked_at_and_counted(cluster: Running) -> None:
    """Which groups have some, what they are, and why."""
    await with_dead(cluster)
    dead_letters = cluster.admin.dead_letters
    (group,) = await dead_letters.groups()
    assert (group.group, group.waiting, group.total) == ("billing", 3, 3)
    assert group.newest_ms > 0
    assert [m.body for m in await dead_letters.peek("billing", 2)] == [b"1", b"2"]
    assert [m.body for m in await dead_letters.peek("billing", 2, first=True)] == [b"0", b"1"]
    assert await dead_letters.count(group, "cause") == {"given up by the consumer": 3}
    assert await dead_letters.count(group, "topic") == {"orders": 3}
    assert await dead_letters.count(group, "tag") == {"T0": 2, "T1": 1}


async def test_a_group_without_dead_letters_has_none_and_an_unknown_one_is_named(
    cluster: Running,
) -> None:
    """None is a response, no such group is an error."""
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    assert (await cluster.admin.dead_letters.of("billing")).total == 0
    assert await cluster.admin.dead_letters.groups() == []
    with pytest.raises(NoSuchGroup):
        await cluster.admin.dead_letters.of("nobody")


async def test_resent_dead_letter_goes_to_the_retry_topic_with_fresh_attempts(
    cluster: Running,
) -> None:
    """Body, tag, key and origin are kept; only this group gets it; a second run sends nothing."""
    await with_dead(cluster)
    sent = await all_of(cluster)
    assert [each.topic for each in sent] == ["%RETRY%billing"] * 3
    retried = await cluster.admin.messages.newest("%RETRY%billing", 10)
    assert [(m.body, m.reconsume_times, m.tags) for m in retried] == [
        (b"0", 0, "T0"),
        (b"1", 0, "T1"),
        (b"2", 0, "T0"),
    ]
    assert {m.properties["RETRY_TOPIC"] for m in retried} == {"orders"}
    assert await all_of(cluster) == []
    (group,) = await cluster.admin.dead_letters.groups()
    assert (group.waiting, group.total) == (0, 3)


async def test_dead_letters_that_a_filter_skips_go_on_waiting(cluster: Running) -> None:
    """They are counted, shown and sent by the next run; the others are not."""
    await with_dead(cluster, 4)
    dead_letters = cluster.admin.dead_letters
    sent = await all_of(cluster, wanted=lambda message: message.body == b"2")
    assert [each.topic for each in sent] == ["", "", "%RETRY%billing", ""]
    dead = await dead_letters.of("billing")
    assert (dead.waiting, dead.total) == (3, 4)
    assert await dead_letters.count(dead, "tag") == {"T0": 1, "T1": 2}
    assert [m.body for m in await dead_letters.peek("billing", 2)] == [b"1", b"3"]
    assert [m.body for m in await dead_letters.peek("billing", 3, first=True)] == [b"0", b"1", b"3"]
    assert [each.message.body for each in await all_of(cluster)] == [b"0", b"1", b"3"]
    assert (await dead_letters.of("billing")).waiting == 0
    again = await all_of(cluster, wanted=lambda message: message.tags == "T0", everything=True)
    assert sum(bool(each.topic) for each in again) == 2


async def test_to_the_origin_it_is_a_new_message_of_that_topic(cluster: Running) -> None:
    """Every group of the topic gets it; nothing of the retry is left in it."""
    await with_dead(cluster, 1)
    (sent,) = await all_of(cluster, to="origin")
    assert sent.topic == "orders"
    (message,) = await cluster.admin.messages.newest("orders", 1)
    assert (message.body, message.queue_offset) == (b"0", 1)
    assert "RETRY_TOPIC" not in message.properties


async def test_at_the_origin_a_letter_returns_to_the_queue_of_its_key(cluster: Running) -> None:
    await cluster.topic("orders", queues=8)
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    async with cluster.rocketmq.connect() as mq:
        for _ in range(4):
            receipt = await mq.send("orders", "x", ordering_key="o-17")
            await cluster.kill_off("billing", receipt.offset_message_id)
    await all_of(cluster, to="origin")
    queue_ids = [one.queue_id for one in await cluster.admin.messages.newest("orders", 10)]
    assert queue_ids == [receipt.queue_id] * 8


@pytest.mark.parametrize("consumed", ["dev%orders", "orders"])
async def test_a_bare_origin_is_the_topic_that_the_group_consumes(
    cluster: Running, consumed: str
) -> None:
    """Apache's broker stores the dead letters of an orderly Java consumer without its namespace."""
    for topic in ("orders", "dev%orders", "%DLQ%dev%billing"):
        await cluster.topic(topic)
    await cluster.admin.groups.put(SubscriptionGroupConfig("dev%billing"))
    address = cluster.brokers["broker-a"].address
    await cluster.admin.offsets.commit("dev%billing", cluster.queue(consumed), address, 0)
    await cluster.send("%DLQ%dev%billing", b"x", RETRY_TOPIC="orders")
    dead = await cluster.admin.dead_letters.of("dev%billing")
    walk = cluster.admin.dead_letters.send_back(dead, per_s=1e6, to="origin")
    assert [each.topic async for each in walk] == [consumed]


async def test_interrupted_resend_repeats_no_reported_message(cluster: Running) -> None:
    """The offset follows each message: left after the first, two are sent by the next run."""
    await with_dead(cluster)
    dead = await cluster.admin.dead_letters.of("billing")
    walk = cluster.admin.dead_letters.send_back(dead, per_s=1e6)
    async for _ in walk:
        break
    assert [each.message.body for each in await all_of(cluster)] == [b"1", b"2"]


async def test_the_rate_is_kept(cluster: Running) -> None:
    """Three messages at 20 a second take two pauses of 50 ms."""
    await with_dead(cluster)
    began = trio.current_time()
    await all_of(cluster, per_s=20.0)
    assert trio.current_time() - began >= 0.1


async def lock_a_queue(cluster: Running) -> None:
    await with_dead(cluster)
    lock = LockRequest("billing", "client@1", [cluster.queue("orders")])
    address = cluster.brokers["broker-a"].address
    await cluster.calls.ask(
        address,
        RequestCode.LOCK_BATCH_MQ,
        body=lambda serialize: encode_lock_request(lock, serialize),
    )


async def test_ordered_group_gets_its_dead_letters_while_it_runs(cluster: Running) -> None:
    await lock_a_queue(cluster)
    await all_of(cluster)
    assert len(await cluster.admin.messages.newest("%RETRY%billing", 10)) == 3
    assert (await cluster.admin.dead_letters.of("billing")).waiting == 0


async def test_ordered_group_is_detected_at_apaches_broker(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That broker would make each a dead letter again: the first one says so."""
    monkeypatch.setattr(send_back, "_is_returned_letter", lambda *_: False)
    await lock_a_queue(cluster)
    with pytest.raises(OrderedGroup, match="consumes in order"):
        await all_of(cluster)


@pytest.mark.parametrize(
    ("attempts", "properties", "cause"),
    [
        (16, {}, "17 attempts used up"),
        (17, {}, "17 attempts used up"),
        (21, {}, "21 attempts used up"),
        (3, {}, "given up by the consumer"),
        (3, {"DLQ_CAUSE": "ValueError: bad price"}, "ValueError: bad price"),
    ],
)
def test_cause_comes_from_the_consumer_if_reported(
    attempts: int, properties: dict[str, str], cause: str
) -> None:
    """Otherwise it follows from the attempts."""
    message = MessageExt(
        topic="%DLQ%g", queue_id=0, queue_offset=0, physical_offset=0,
        reconsume_times=attempts, properties=properties,
    )  # fmt: skip
    assert cause_of(message) == cause


async def test_dead_letter_goes_on_waiting_while_its_copy_is_not_durable(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    await with_dead(cluster, 1)
    remoting = cluster.calls._client
    call = type(remoting).call

    async def call_late(self, address, command, *arguments):
        response = await call(self, address, command, *arguments)
        if command.code == RequestCode.SEND_MESSAGE_V2:
            response.code = ResponseCode.FLUSH_SLAVE_TIMEOUT
        return response

    monkeypatch.setattr(type(remoting), "call", call_late)
    with pytest.raises(BrokerRefused, match="FLUSH_SLAVE_TIMEOUT"):
        await all_of(cluster)
    assert (await cluster.admin.dead_letters.of("billing")).waiting == 1
