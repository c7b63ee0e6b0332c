"""`jump()` brings a pending retry forward, and `caught_up()` then waits for it, on asyncio."""

import asyncio

import pytest
import trio

from broker_trio import DelayLevel, Delivered
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.worker import Worker


@pytest.mark.parametrize("by", [None, "3h"])
@pytest.mark.parametrize(
    "options", [{}, {"retry_delay": "77m"}], ids=["in a delay level", "as a timer"]
)
def test_a_retry_is_handled_after_a_jump(rocketmq_threaded, options, by):
    app, attempts = Worker(), []

    @app.handler("orders", group="g", **options)
    async def bill(message: Delivered):
        await asyncio.sleep(0.01)
        attempts.append(message.attempt)
        if message.attempt < 3:
            raise ConnectionError

    async def main():
        async with rocketmq_threaded.connect() as mq, app.running(mq):
            await mq.send("orders", "a")
            await app.caught_up()
            for wanted in ([1, 2], [1, 2, 3]):
                rocketmq_threaded.jump(by)
                await app.caught_up()
                assert attempts == wanted

    rocketmq_threaded.create_topic("orders")
    asyncio.run(main())


async def test_a_jump_ends_the_wait_of_a_popped_retry_and_no_running_reservation(
    rocketmq_simulated,
):
    rocketmq = rocketmq_simulated
    await rocketmq.create_topic("jobs")
    async with rocketmq.connect() as mq, mq.subscribe("jobs", group="g", mode="pop") as jobs:
        await mq.send_batch("jobs", ["fails", "runs"])
        fails, runs = await anext(jobs), await anext(jobs)
        fails.retry(delay="5h")
        await trio.sleep(1)
        before = rocketmq.now()
        await rocketmq.jump("1h")
        await rocketmq.jump()
        assert round((rocketmq.now() - before).total_seconds() / 60) == 300
        with trio.fail_after(1):
            again = await anext(jobs)
        assert (again.body, again.attempt) == (b"fails", 2)
        with trio.move_on_after(1) as waiting:
            await anext(jobs)
        assert waiting.cancelled_caught
        again.ack()
        runs.ack()


async def test_a_jump_delivers_a_delay_level_unless_it_is_refused(rocketmq_simulated, monkeypatch):
    def refuse(*_args, **_kwargs):
        raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "the broker stores nothing")

    rocketmq = rocketmq_simulated
    async with rocketmq.connect() as mq:
        await mq.send("t", "a", delay=DelayLevel.H1)
    with monkeypatch.context() as patch:
        patch.setattr("broker_trio.broker.produce.admission.Admission.admit", refuse)
        await rocketmq.jump()
        assert rocketmq.messages("t") == []
    await rocketmq.jump()
    assert len(rocketmq.messages("t")) == 1
