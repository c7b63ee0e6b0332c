"""By default a rebalance repeats no handled message, and a crash stalls no queue."""

from collections import Counter
from itertools import count

import pytest
import trio

from broker_trio import BrokerRefused, MessageQueue
from broker_trio.client.admin.send_back import SendBack
from broker_trio.client.consume.group_calls import GroupCalls

pytestmark = pytest.mark.medium


QUEUES = [MessageQueue("orders", "broker-a", number) for number in range(4)]


@pytest.fixture
async def rocketmq(rocketmq_simulated):
    await rocketmq_simulated.create_topic("orders", queues=4)
    return rocketmq_simulated


async def member(rocketmq, handler, stop, *, task_status, **options):
    options = {"start": "first", **options}
    async with (
        rocketmq.connect() as mq,
        mq.subscribe("orders", group="g", **options) as messages,
        trio.open_nursery() as tasks,
    ):
        tasks.start_soon(messages.each, handler)
        task_status.started(messages)
        await stop.wait()
        await messages.close()


@pytest.mark.parametrize("handover", [True, False])
async def test_only_handover_keeps_a_rolling_restart_from_repeating(rocketmq, handover):
    handled, calls, stops = Counter(), count(), []
    options = {} if handover else {"handover": False}

    async def handler(message):
        number = next(calls)
        await trio.sleep(number % 4)  # so that they end out of order
        if number % 7 == 3 and message.attempt == 1:
            message.retry(delay=1)
        else:
            handled[message.body] += 1

    async def join():
        stops.append(trio.Event())
        return await tasks.start(
            lambda task_status: member(
                rocketmq, handler, stops[-1], task_status=task_status, **options
            )
        )

    async def send():
        for number in range(120):
            await mq.send("orders", str(number))
            await trio.sleep(0.15)

    async with rocketmq.connect() as mq, trio.open_nursery() as tasks:
        await join()
        tasks.start_soon(send)
        for _ in range(3):
            await trio.sleep(2)
            await join()
            await trio.sleep(1)
            stops.pop(0).set()
        await trio.sleep(15)
        stops.pop().set()
    assert len(handled) == 120
    assert (max(handled.values()) == 1) is handover


async def test_nobody_waits_for_a_member_that_died_before_they_joined(rocketmq, nursery, caplog):
    async with rocketmq.connect() as mq:
        dead = await mq.subscribe("orders", group="g", handover=True).start()
        dead._handover = None  # it leaves without unlocking, as after a crash
    began = trio.current_time()
    first = await nursery.start(member, rocketmq, print, trio.Event())
    second = await nursery.start(member, rocketmq, print, trio.Event())
    assert trio.current_time() - began < 2
    await trio.sleep(20)
    assert set(QUEUES) <= first.positions.keys() | second.positions.keys()
    assert "not handed over" not in caplog.text


async def test_members_release_the_locks_of_a_vanished_one_at_apaches_broker(
    rocketmq, nursery, caplog
):
    rocketmq.parts().locks.is_member = lambda _group, _client_id: True
    never = trio.Event()
    first = await nursery.start(member, rocketmq, print, never)
    second = await nursery.start(member, rocketmq, print, never)
    async with rocketmq.connect() as mq:
        third = await mq.subscribe("orders", group="g", handover=True).start()
        await trio.sleep(2)
        assert third.queues
        third._handover = None  # it leaves without unlocking, as after a crash
    await trio.sleep(2)
    assert set(QUEUES) <= first.positions.keys() | second.positions.keys()
    assert "not handed over" not in caplog.text


@pytest.mark.parametrize(("members", "waits"), [(1, False), (2, True)])
async def test_a_lock_that_is_never_released_delays_a_queue_for_a_bounded_time(
    rocketmq, nursery, caplog, members, waits
):
    async with rocketmq.connect() as mq:
        await GroupCalls(mq.session.calls, "g", "crashed").lock(rocketmq.address, QUEUES)
    joined = [await nursery.start(member, rocketmq, print, trio.Event()) for _ in range(members)]
    await trio.sleep(6 if waits else 0)
    assert set(QUEUES) <= {queue for one in joined for queue in one.positions}
    assert ("not handed over within 15 s" in caplog.text) is waits


async def test_a_refused_send_back_makes_no_dead_letter(rocketmq, monkeypatch):
    """Apache's broker would make one of a plain send to the retry topic."""

    async def refuse(_self, address, *_, **__):
        raise BrokerRefused(address, 1, "not now")

    async with rocketmq.connect() as mq:
        await mq.send("orders", "x")
        async with mq.subscribe("orders", group="g", start="first", handover=True) as messages:
            with monkeypatch.context() as patched:
                patched.setattr(GroupCalls, "send_back", refuse)
                (await anext(messages)).retry(delay=1)
                await trio.sleep(5)
            assert rocketmq.dead_letters("g") == []
            with trio.fail_after(10):
                assert (await anext(messages)).attempt == 2


async def test_a_dead_letter_is_sent_back_while_a_member_holds_its_queues(rocketmq):
    async with rocketmq.connect() as mq:
        await mq.send("orders", "x")
        async with mq.subscribe("orders", group="g", start="first", handover=True) as messages:
            (await anext(messages)).reject("not yet")
            await trio.sleep(2)
            dead = await mq.admin.dead_letters.of("g")
            sent = [one.topic async for one in mq.admin.dead_letters.send_back(dead, per_s=10)]
            assert sent == ["%RETRY%g"]
            with trio.fail_after(10):
                again = await anext(messages)
            again.ack()
            assert (again.body, again.attempt) == (b"x", 1)
    assert len(rocketmq.dead_letters("g")) == 1


async def test_a_letter_that_is_rejected_again_at_once_does_not_end_the_sending(
    rocketmq, nursery, monkeypatch
):
    check = SendBack._check_not_dead_again

    async def check_late(*arguments):
        await trio.sleep(2)
        assert len(rocketmq.dead_letters("g")) == 2
        await check(*arguments)

    async def reject(message):
        message.reject("still wrong")

    monkeypatch.setattr(SendBack, "_check_not_dead_again", check_late)
    await nursery.start(member, rocketmq, reject, trio.Event())
    async with rocketmq.connect() as mq:
        await mq.send("orders", "x")
        await trio.sleep(2)
        dead = await mq.admin.dead_letters.of("g")
        sent = [one.topic async for one in mq.admin.dead_letters.send_back(dead, per_s=10)]
    assert sent == ["%RETRY%g"]
