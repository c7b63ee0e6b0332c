"""A framework drives a subscription: start and close, ack without a block, pause, ping, ids."""

import os
import re
import socket
from random import Random

import anyio
import anyio.to_thread
import pytest
import trio

from broker_trio import ClientClosed, ClientError, InvalidArgument, NoRoute, Unreachable, connect
from broker_trio.client.consume.errors import GroupTaken, MessageSettled


@pytest.fixture
async def mq(rocketmq_simulated):
    await rocketmq_simulated.create_topic("orders", queues=1)
    async with rocketmq_simulated.connect() as client:
        yield client


async def committed(mq):
    puller = mq.pull("g")
    return await puller.committed(*await puller.queues("orders"))


async def started(mq, bodies, **options):
    await mq.send_batch("orders", bodies)
    return await mq.subscribe("orders", group="g", start="first", **options).start()


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_start_ack_and_close_work_in_different_tasks(rocketmq_threaded, backend):
    async def in_own_task(function, *args):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(function, *args)

    async def take(subscription):
        (await anext(subscription)).ack()

    async def main():
        async with rocketmq_threaded.connect() as mq:
            await mq.send_batch("orders", ["a", "b"])
            subscription = mq.subscribe("orders", group="g", start="first")
            await in_own_task(subscription.start)
            await in_own_task(take, subscription)
            message = await anext(subscription)
            with pytest.raises(ClientError, match="belongs on the event loop"):
                await anyio.to_thread.run_sync(message.ack)
            message.ack()
            await in_own_task(subscription.close)
            await subscription.close()
            assert await committed(mq) == 2
            assert [message async for message in subscription] == []

    rocketmq_threaded.create_topic("orders")
    anyio.run(main, backend=backend)


async def test_ack_retry_and_reject_settle_without_a_block(mq, rocketmq_simulated):
    subscription = await started(mq, ["fine", "later", "bad"])
    fine, later, bad = [await anext(subscription) for _ in range(3)]
    bad.reject("nonsense")
    later.retry(delay=5)
    fine.ack()
    for settle in (fine.ack, later.reject, bad.retry):
        with pytest.raises(MessageSettled):
            settle()
    with trio.fail_after(8):
        again = await anext(subscription)
    assert (again.body, again.attempt) == (b"later", 2)
    assert [one.body for one in rocketmq_simulated.dead_letters("g")] == [b"bad"]
    again.ack()
    await subscription.close()
    assert await committed(mq) == 3


async def test_a_block_after_reject_still_runs_and_settles_nothing_twice(mq, rocketmq_simulated):
    subscription = await started(mq, ["bad"])
    message = await anext(subscription)
    message.reject()
    async with message:
        pass
    await subscription.close()
    assert len(rocketmq_simulated.dead_letters("g")) == 1


@pytest.mark.parametrize(("needs_s", "offset"), [(5, 1), (50, 0)])
async def test_close_waits_for_an_unsettled_message_up_to_drain_s(mq, needs_s, offset):
    subscription = await started(mq, ["slow"])
    message = await anext(subscription)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(subscription.close)
        await trio.sleep(needs_s)
        message.ack()
    assert await committed(mq) == offset


async def test_a_started_subscription_may_keep_all_its_messages_for_long(mq):
    subscription = await started(mq, ["a", "b"], concurrency=1)
    await anext(subscription)
    with trio.move_on_after(35) as waiting:
        await anext(subscription)
    assert waiting.cancelled_caught


@pytest.mark.parametrize("in_batches", [False, True])
async def test_pause_holds_messages_back_and_keeps_the_queues(mq, in_batches):
    subscription = await started(mq, ["a"])
    messages = subscription.batches(5) if in_batches else subscription

    async def pause_for(seconds):
        subscription.pause()
        await trio.sleep(seconds)
        assert (subscription.paused, len(subscription.queues)) == (True, 2)
        subscription.resume()

    began = trio.current_time()
    async with trio.open_nursery() as tasks:
        tasks.start_soon(pause_for, 10)
        await trio.sleep(0.1)
        async with await anext(messages):
            assert 10 <= trio.current_time() - began < 12


async def test_close_of_an_unstarted_subscription_leaves_another_in_its_group(mq):
    first = await started(mq, ["a"])
    second = mq.subscribe("orders", group="g")
    await second.close()
    with pytest.raises(GroupTaken):
        await second.start()
    assert mq.client_id in str(await mq.admin.connections.consumers("g"))
    await first.close()
    with pytest.raises(ClientClosed):
        await first.start()


async def test_each_topic_may_have_its_own_filter(mq, rocketmq_simulated):
    await rocketmq_simulated.create_topic("mails")
    filters = {"orders": "a", "mails": "b"}
    for topic in filters:
        for tag in "ab":
            await mq.send(topic, "x", tag=tag)
    async with mq.subscribe(list(filters), group="g", filter=filters, start="first") as messages:
        batch = await anext(messages.batches(4))
    assert sorted((one.topic, one.tag) for one in batch) == sorted(filters.items())
    with pytest.raises(InvalidArgument, match=r"needs \['orders'\]"):
        mq.subscribe("orders", group="g", filter=filters)


@pytest.mark.rocketmq(brokers=2)
async def test_ping_needs_a_nameserver_and_one_master(mq, rocketmq_simulated):
    with rocketmq_simulated.partition("broker-a"):
        assert 0 < await mq.ping() < 1
        with rocketmq_simulated.partition("broker-b"), pytest.raises(ClientError, match="within"):
            await mq.ping()
    for broker in rocketmq_simulated.addresses:
        await rocketmq_simulated.stop_broker(broker)
    with pytest.raises(NoRoute, match="lists no master"):
        await mq.ping()
    await rocketmq_simulated.kill_nameserver()
    with pytest.raises(Unreachable, match="no nameserver responds"):
        await mq.ping()


async def test_client_ids_have_host_and_pid_and_differ_in_one_process(monkeypatch):
    monkeypatch.setattr(socket, "gethostname", lambda: "wéb 1@x.example")
    async with connect("127.0.0.1:1") as one, connect("127.0.0.1:1") as two:
        assert re.fullmatch(rf"python@w_b_1_x\.example#{os.getpid()}#\w{{12}}", one.client_id)
        assert one.client_id != two.client_id


async def test_a_seeded_client_has_the_same_id_on_every_host():
    async with connect("127.0.0.1:1", entropy=Random(0)) as mq:
        assert mq.client_id == f"python@{Random(0).getrandbits(48):012x}"
