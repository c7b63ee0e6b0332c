"""A batch that is settled at once has the effects of settling each of its messages."""

import pytest
import trio

from broker_trio.client.consume.queues.process_queue import Limits


@pytest.fixture
async def mq(rocketmq_simulated):
    await rocketmq_simulated.create_topic("t", queues=1)
    async with rocketmq_simulated.connect() as client:
        await client.send_batch("t", ["a", "b", "c", "d"])
        yield client


async def test_settled_batch_lets_a_full_queue_pull_at_once(mq):
    prefetch = Limits(messages=4)  # The retry topic gets half.
    async with mq.subscribe("t", group="g", start="first", prefetch=prefetch) as jobs:
        async with await anext(jobs.batches(2)):
            await trio.sleep(0.1)
        assert max(jobs.positions.values()) == 2
        with trio.fail_after(1):
            assert [one.body for one in await anext(jobs.batches(2))] == [b"c", b"d"]


async def test_late_ack_does_not_commit_an_overdue_batch_that_no_broker_has(mq, rocketmq_simulated):
    async with mq.subscribe("t", group="g", start="first", handle_timeout_s=2, drain_s=1) as jobs:
        async with await anext(jobs.batches(4)):
            await rocketmq_simulated.kill_broker()
            await trio.sleep(4)
        assert max(jobs.positions.values()) == 0
