"""Subscriptions with `mode="pop"` share messages, keep reservations and give messages back."""

from collections import Counter
from contextlib import asynccontextmanager

import anyio
import pytest
import trio

from broker_trio import Delivered, InvalidArgument, UnsupportedDelay, sql
from broker_trio.client import blocking
from broker_trio.client.consume.errors import MessageSettled
from broker_trio.worker import Worker

pytestmark = pytest.mark.medium


POP = {"group": "g", "mode": "pop", "start": "first"}


@pytest.fixture
async def rocketmq(rocketmq_simulated):
    await rocketmq_simulated.create_topic("jobs", queues=1)
    return rocketmq_simulated


@asynccontextmanager
async def member(rocketmq, handler=None, **options):
    async with (
        rocketmq.connect() as mq,
        mq.subscribe("jobs", **POP | options) as jobs,
        trio.open_nursery() as tasks,
    ):
        if handler is not None:
            tasks.start_soon(jobs.each, handler)
        yield jobs
        await jobs.close()


async def send(rocketmq, *bodies, **named):
    async with rocketmq.connect() as mq:
        for body in bodies:
            await mq.send("jobs", str(body), **named)


async def next_within(jobs, seconds):
    with trio.move_on_after(seconds):
        return await anext(jobs)
    return None


async def test_members_share_one_queue_and_a_slow_message_delays_no_other(rocketmq):
    handled = {name: [] for name in "abc"}

    def handler_of(name):
        async def handler(message):
            await trio.sleep(8 if message.body == b"slow" else 0.5)
            handled[name].append(message.body)

        return handler

    await send(rocketmq, "slow", *range(12))
    async with (
        member(rocketmq, handler_of("a"), concurrency=1),
        member(rocketmq, handler_of("b"), concurrency=1),
        member(rocketmq, handler_of("c"), concurrency=1) as jobs,
    ):
        await trio.sleep(4)
        assert sorted(map(len, handled.values())) == [0, 6, 6]
        await jobs.caught_up()
    assert Counter(Counter(body for some in handled.values() for body in some).values()) == {1: 13}


async def test_a_loop_takes_no_message_before_it_asks_for_one(rocketmq):
    await send(rocketmq, "a", "b")
    async with member(rocketmq) as first, member(rocketmq) as second:
        assert (await anext(first)).body == b"a"
        assert (await next_within(second, 0.1)).body == b"b"


@pytest.mark.rocketmq(brokers=2)
async def test_a_surplus_from_another_broker_is_given_back_uncounted(rocketmq):
    async with member(rocketmq) as busy:
        assert await next_within(busy, 0.5) is None  # now it waits at both brokers
        await send(rocketmq, "a", "b")
        taken = await anext(busy)
        async with member(rocketmq) as idle:
            other = await next_within(idle, 3)
    assert other.queue.broker_name != taken.queue.broker_name
    assert other.attempt == 1


async def test_the_reservation_is_renewed_until_the_timeout_and_extend_moves_that(rocketmq):
    calls = []

    async def handler(message):
        calls.append((message.body, message.attempt))
        if message.body == b"extended":
            message.extend(10)
        await trio.sleep(7 if message.attempt == 1 else 0)

    await send(rocketmq, "plain", "extended")
    async with member(rocketmq, handler, lease_s=2, handle_timeout_s=3) as jobs:
        await trio.sleep(2.9)
        assert len(calls) == 2
        await jobs.caught_up()
    assert sorted(calls) == [(b"extended", 1), (b"plain", 1), (b"plain", 2)]


async def test_a_reservation_that_was_not_renewed_in_time_is_revoked(rocketmq):
    await send(rocketmq, "a")
    async with member(rocketmq, lease_s=2) as first, member(rocketmq) as second:
        lost = await anext(first)
        lost.source.expires += 3  # as if its event loop were blocked
        again = await next_within(second, 2.5)
        assert (again.attempt, lost.revoked) == (2, False)
        await trio.sleep(3)
        assert (again.revoked, lost.revoked) == (False, True)


async def test_retries_wait_their_time_and_end_as_dead_letters(rocketmq):
    times = []

    async def handler(message):
        if message.body == b"bad":
            message.reject("unreadable")
            return
        times.append(trio.current_time())
        if message.attempt == 1:
            raise ValueError("first")
        message.retry(delay=2.5, cause="busy")

    await send(rocketmq, "bad", "failing")
    async with member(rocketmq, handler, retries_max=2) as jobs:
        await jobs.caught_up()
    assert [times[1] - times[0], times[2] - times[1]] == pytest.approx([1, 2.5], abs=0.2)
    dead = {one.body: set(one.properties.values()) for one in rocketmq.dead_letters("g")}
    assert len(times) == 3
    assert "unreadable" in dead[b"bad"]
    assert "busy" in dead[b"failing"]


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_leaving_gives_messages_back_uncounted(rocketmq, is_cancelled):
    await send(rocketmq, "a")
    with trio.move_on_after(1 if is_cancelled else 60):
        async with rocketmq.connect() as mq, mq.subscribe("jobs", **POP, retries_max=0) as jobs:
            message = await anext(jobs)
            if is_cancelled:
                async with message:
                    await trio.sleep_forever()
    async with member(rocketmq) as jobs:
        assert (await next_within(jobs, 0.5)).attempt == 1


async def test_a_pop_that_outlives_its_subscription_keeps_no_message(rocketmq):
    rocketmq.parts().sessions.on_unregister.clear()  # as at Apache's, where the pop goes on waiting
    async with rocketmq.connect() as mq:
        async with mq.subscribe("jobs", **POP) as jobs:
            assert await next_within(jobs, 0.5) is None
        await send(rocketmq, "a")
        async with member(rocketmq) as jobs:
            assert (await next_within(jobs, 0.5)).attempt == 1


async def test_a_member_that_has_left_skips_no_message_by_its_filter(rocketmq):
    async with rocketmq.connect() as mq:
        async with mq.subscribe("jobs", filter="old", **POP) as jobs:
            assert await next_within(jobs, 0.5) is None  # now its pop waits at the broker
        await mq.send("jobs", "a", tag="new")
        async with mq.subscribe("jobs", filter="new", **POP) as jobs:
            message = await next_within(jobs, 3)
    assert message is not None
    assert message.body == b"a"


async def test_leaving_ends_no_pop_of_another_member_or_group(rocketmq):
    lines = rocketmq.parts().pop.state.waiting.lines

    def find_waiting():
        return {poll for line in lines["jobs"].values() for poll in line.pops.values()}

    async with (
        member(rocketmq) as other_member,
        rocketmq.connect() as mq,
        mq.subscribe("jobs", **POP | {"group": "other"}) as other_group,
    ):
        assert await next_within(other_member, 0.5) is None
        assert await next_within(other_group, 0.5) is None
        of_others = find_waiting()
        async with mq.subscribe("jobs", **POP) as leaving:
            assert await next_within(leaving, 0.5) is None
            assert len(find_waiting()) == 3
        assert find_waiting() == of_others


async def test_an_ack_is_repeated_until_the_broker_is_back(rocketmq, caplog):
    await send(rocketmq, "a")
    async with member(rocketmq) as jobs:
        message = await anext(jobs)
        await rocketmq.stop_broker()
        message.ack()
        await trio.sleep(2)
        await rocketmq.restart_broker()
        await send(rocketmq, "b")
        second = await anext(jobs)
        second.ack()
        with trio.fail_after(5):
            await jobs.caught_up()
    assert second.body == b"b"
    assert "cannot settle or renew messages at broker-a" in caplog.text


@pytest.mark.parametrize("wanted", ["new", sql("TAGS = 'new'")])
async def test_filter_and_start_choose_the_messages_of_a_batch(rocketmq, wanted):
    await send(rocketmq, "before", tag="new")
    async with member(rocketmq, start="last", filter=wanted) as jobs:
        await send(rocketmq, "other", tag="old")
        await send(rocketmq, *range(40), tag="new")
        async with await anext(jobs.batches(40)) as batch:
            assert [int(message.body) for message in batch] == list(range(40))
        await jobs.caught_up()


async def test_a_paused_member_keeps_no_message(rocketmq):
    handled = []
    async with member(rocketmq, lambda message: handled.append(message.body)) as paused:
        await trio.sleep(0.5)
        paused.pause()
        await send(rocketmq, "a")
        async with member(rocketmq) as jobs:
            assert (await next_within(jobs, 3)).attempt == 1
        assert handled == []


async def test_pending_retries_of_a_pulling_group_are_popped(rocketmq):
    await send(rocketmq, "a")
    async with member(rocketmq, mode="cluster") as jobs:
        (await anext(jobs)).retry(delay=1)
    async with member(rocketmq) as jobs:
        message = await next_within(jobs, 5)
    assert (message.topic, message.body, message.attempt) == ("jobs", b"a", 2)


async def test_bad_arguments_are_refused(rocketmq):
    await send(rocketmq, "a")
    async with rocketmq.connect() as mq:
        for options in ({"ordered": True}, {"lease_s": 0.5}):
            with pytest.raises(InvalidArgument, match=next(iter(options))):
                mq.subscribe("jobs", **POP, **options)
    async with member(rocketmq, mode="cluster", group="other") as jobs:
        with pytest.raises(InvalidArgument, match="needs mode='pop'"):
            (await anext(jobs)).extend(5)
    async with member(rocketmq) as jobs:
        message = await anext(jobs)
        with pytest.raises(UnsupportedDelay, match="allowed 0 to 86400"):
            message.retry(delay="2d")
        with pytest.raises(InvalidArgument, match="above 0"):
            message.extend(0)
        message.ack()
        with pytest.raises(MessageSettled):
            message.extend(5)


def test_the_blocking_client_pops(rocketmq_threaded):
    with blocking.connect(rocketmq_threaded.url) as mq:
        mq.send("jobs", "a")
        with mq.subscribe("jobs", **POP) as jobs:
            with jobs.handling(next(jobs)) as message:
                message.extend(60)
                message.retry(delay=0)
            assert next(jobs).attempt == 2


def test_a_worker_pops_on_asyncio(rocketmq_threaded):
    app, handled = Worker(), []

    @app.handler("jobs", **POP)
    def handle(number: int, message: Delivered):
        message.extend(60)
        handled.append(number)

    async def main():
        async with rocketmq_threaded.connect() as mq:
            await mq.send_batch("jobs", map(str, range(5)))
            async with app.running(mq):
                await app.caught_up()

    anyio.run(main)
    assert sorted(handled) == list(range(5))
