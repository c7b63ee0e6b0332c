"""Every change that moves ordering keys is refused while they have unread messages."""

from functools import partial

import pytest
import trio

from broker_trio.client.admin.guard import LossRefused
from broker_trio.model.route import MessageQueue
from broker_trio.model.topic import TopicConfig

pytestmark = [pytest.mark.rocketmq(brokers=3), pytest.mark.medium]

KEYS = [f"k{number}" for number in range(12)]
TWO = {"read_queue_nums": 2, "write_queue_nums": 2}
EIGHT = {"read_queue_nums": 8, "write_queue_nums": 8}


def drain(admin, **consent):
    return admin.statistics.let_write("broker-b", writable=False, moves_keys=True, **consent)


CHANGES = {
    "more queues": lambda admin, **consent: admin.topics.change("orders", EIGHT, **consent),
    "more queues by create": lambda admin, **consent: admin.topics.create(
        "orders", EIGHT, broker="broker-a", **consent
    ),
    "more queues by put": lambda admin, **consent: admin.topics.put(
        TopicConfig("orders"), broker="broker-a", **consent
    ),
    "fewer write queues": lambda admin, **consent: admin.topics.change(
        "orders", {"write_queue_nums": 1}, **consent
    ),
    "a further broker": lambda admin, **consent: admin.topics.create("orders", {}, **consent),
    "one broker closed": lambda admin, **consent: admin.topics.change(
        "orders", {"perm": 4}, "broker-b", **consent
    ),
    "a drain": drain,
}
each_change = pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)


@pytest.fixture
async def mq(rocketmq_simulated):
    """A client of three brokers, of which two have the topic `orders`."""
    async with rocketmq_simulated.connect() as client:
        for broker in ("broker-a", "broker-b"):
            await client.admin.topics.create("orders", TWO, broker=broker)
        yield client


async def send_keys(mq):
    for key in KEYS:
        await mq.send("orders", "x", ordering_key=key)


async def consume(mq, count):
    async with mq.subscribe("orders", group="billing", start="first") as subscription:
        for _ in range(count):
            (await anext(aiter(subscription))).ack()


async def key_queues(mq):
    return (await mq.admin.topics.route("orders")).key_queues


@each_change
async def test_keys_move_only_once_their_messages_are_read(mq, change):
    await consume(mq, 0)
    await send_keys(mq)
    before = await key_queues(mq)
    with pytest.raises(LossRefused, match="could overtake 12 unread"):
        await change(mq.admin)
    assert await key_queues(mq) == before
    await consume(mq, len(KEYS))
    await change(mq.admin)
    assert await key_queues(mq) != before


@each_change
async def test_a_confirmed_count_covers_no_later_message(mq, change):
    await send_keys(mq)
    with pytest.raises(LossRefused) as refusal:
        await change(mq.admin)
    await mq.send("orders", "x", ordering_key="k0")
    with pytest.raises(LossRefused, match="more than was confirmed") as again:
        await change(mq.admin, accept_loss=refusal.value.loss)
    before = await key_queues(mq)
    await change(mq.admin, accept_loss=again.value.loss)
    assert await key_queues(mq) != before


@each_change
async def test_keys_do_not_move_while_a_broker_with_some_is_away(rocketmq_simulated, mq, change):
    await rocketmq_simulated.kill_broker(
        "broker-a" if change is CHANGES["one broker closed"] else "broker-b"
    )
    with pytest.raises(LossRefused, match="has no master now"):
        await change(mq.admin)


@each_change
async def test_unread_messages_without_keys_or_an_ordered_group_stop_nothing(mq, change):
    await consume(mq, 0)
    for _ in range(8):
        await mq.send("orders", "x")
    before = await key_queues(mq)
    await change(mq.admin)
    assert await key_queues(mq) != before


async def test_keys_do_not_move_under_a_producer_although_its_group_keeps_up(mq, nursery):
    async def keep_sending():
        while True:
            await mq.send("orders", "x", ordering_key="k0")
            for queue, address in (await mq.admin.offsets.queues("orders")).items():
                _, end = await mq.admin.offsets.bounds(queue, address)
                await mq.admin.offsets.commit("billing", queue, address, end)
            await trio.sleep(1.5)

    await consume(mq, 0)
    nursery.start_soon(keep_sending)
    await trio.sleep(0.5)
    with pytest.raises(LossRefused, match="pause its producers"):
        await mq.admin.topics.change("orders", EIGHT)
    nursery.cancel_scope.cancel()


@pytest.mark.parametrize("sign", ["member", "group", "order", "FIFO"])
async def test_messages_of_a_queue_selector_count_if_anything_is_ordered(mq, sign):
    """Java's selectors put no key into a message."""
    if sign == "group":
        await mq.admin.groups.create("billing", {"consume_message_orderly": True})
    attributes = "+message.type=FIFO" * (sign == "FIFO")
    await mq.admin.topics.change("orders", {"order": sign == "order"}, attributes=attributes)
    async with mq.subscribe("orders", group="billing", ordered=sign == "member"):
        await mq.send("orders", "x", queue=MessageQueue("orders", "broker-a", 0))
        with pytest.raises(LossRefused, match="could overtake 1 unread"):
            await mq.admin.topics.change("orders", EIGHT)


async def test_unread_lite_topics_do_not_move(mq):
    await mq.admin.lite.create_parent("chats", queues=1)
    await mq.admin.lite.create_group("bots", "chats")
    await mq.send("chats", "x", lite_topic="chat-1")
    with pytest.raises(LossRefused, match="could overtake 1 unread"):
        await mq.admin.topics.change("chats", EIGHT)


async def test_closing_and_opening_a_topic_move_nothing_but_a_change_in_between_does(mq):
    await send_keys(mq)
    before = await key_queues(mq)
    await mq.admin.topics.change("orders", {"perm": 4})
    with pytest.raises(LossRefused, match="could overtake 12 unread"):
        await mq.admin.topics.change("orders", EIGHT)
    await mq.admin.topics.change("orders", {"perm": 6})
    assert await key_queues(mq) == before


async def test_keys_return_to_a_drained_broker_only_by_a_checked_undrain(rocketmq_simulated, mq):
    undrain = partial(mq.admin.statistics.let_write, "broker-b", writable=True, moves_keys=True)
    await drain(mq.admin)
    await send_keys(mq)
    await rocketmq_simulated.restart_broker("broker-b")  # This opens it for other messages.
    await rocketmq_simulated.restart_nameserver()
    await trio.sleep(15)
    assert await key_queues(mq) == {"broker-a": 2, "broker-b": 0}
    with pytest.raises(LossRefused, match="could overtake 12 unread"):
        await undrain()
    await consume(mq, len(KEYS))
    await undrain()
    assert await key_queues(mq) == {"broker-a": 2, "broker-b": 2}


async def test_an_accepted_drain_frees_the_keys_of_a_lost_broker(rocketmq_simulated, mq):
    await rocketmq_simulated.kill_broker("broker-b")
    await drain(mq.admin, accept_loss=True)
    await send_keys(mq)
    assert len(rocketmq_simulated.messages("orders", broker="broker-a")) == len(KEYS)
