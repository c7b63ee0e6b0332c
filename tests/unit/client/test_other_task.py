"""One task enters a client or a subscription, and another one leaves it, as in pytest-asyncio."""

import asyncio

import pytest

from broker_trio import ClientError


def test_a_block_may_be_left_by_another_task_after_its_own_has_ended(rocketmq_threaded):
    async def fixture():
        async with rocketmq_threaded.connect() as mq, mq.subscribe("t", group="g") as messages:
            yield mq, messages

    async def set_up():
        return await anext(block)

    async def use(mq, messages):
        await mq.send("t", "x")
        async with await anext(messages):
            pass

    async def tear_down():
        assert await anext(block, None) is None
        assert asyncio.all_tasks() == {asyncio.current_task()}

    rocketmq_threaded.create_topic("t")
    block = fixture()
    with asyncio.Runner() as runner:
        runner.run(use(*runner.run(set_up())))
        runner.run(tear_down())


def test_leaving_the_block_of_a_task_that_still_runs_names_start(rocketmq_threaded):
    async def main():
        mq = await rocketmq_threaded.connect().__aenter__()
        with pytest.raises(ClientError, match=r"call its start\(\) and close\(\) instead"):
            await asyncio.create_task(mq.__aexit__(None, None, None))

    asyncio.run(main())
