"""A message that kills its process becomes a dead letter, and no other message with it."""

from collections import Counter
from contextlib import AsyncExitStack
from math import inf

import pytest
import trio

from broker_trio import Message, connect
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.message import OUR_DLQ_CAUSE
from tests.waiting import until

pytestmark = pytest.mark.medium


MODES = {"pull": {}, "ordered": {"ordered": True}, "pop": {"mode": "pop", "lease_s": 4}}
GOOD = [f"good-{number}" for number in range(20)]
CRASHES = "broker_trio.broker.consume.crashes"


@pytest.fixture
async def rocketmq(rocketmq_simulated):
    await rocketmq_simulated.create_topic("jobs", queues=1)
    return rocketmq_simulated


class Service:
    """Consumes in one simulated process after the other. A body "fatal…" kills the process."""

    def __init__(self, rocketmq, groups=None, *, in_batches=False, **options):
        self.rocketmq = rocketmq
        self.groups = groups or {"g": "*"}
        self.in_batches = in_batches
        self.options = {"start": "first", "retries_max": 1, **options}
        self.handled = Counter()
        self.fatal_attempts = []
        self.other_attempts = set()
        self.running = self.most_running = 0

    async def run_until(self, is_done):
        with trio.fail_after(1200):
            while not is_done():
                assert len(self.fatal_attempts) < 20, "it crashes without end"
                await self.run_process(is_done)
                await trio.sleep(1)

    async def run_process(self, is_done):
        options = self.rocketmq.machines.client_options()
        open_stream = options["connect"]
        self.streams = []
        self.is_dead = False
        self.running = self.most_running = 0

        async def open_while_alive(*arguments):
            if self.is_dead:
                await trio.sleep_forever()
            self.streams.append(await open_stream(*arguments))
            return self.streams[-1]

        options["connect"] = open_while_alive
        with trio.CancelScope() as self.life:
            async with AsyncExitStack() as stack:
                mq = await stack.enter_async_context(connect(self.rocketmq.url, **options))
                tasks = await stack.enter_async_context(trio.open_nursery())
                for group, tags in self.groups.items():
                    jobs = mq.subscribe("jobs", group=group, filter=tags, **self.options)
                    tasks.start_soon(self.consume, await stack.enter_async_context(jobs))
                await until(is_done, inf, pause_s=1)
                await trio.sleep(6)  # for a dead letter too many

    async def consume(self, jobs):
        if not self.in_batches:
            await jobs.each(self.handle)
            return
        async for batch in jobs.batches(8, 0.1):
            async with batch:
                for message in batch:
                    await self.handle(message)

    async def handle(self, message):
        body = message.body.decode()
        self.running += 1
        self.most_running = max(self.most_running, self.running)
        await trio.sleep(0.1 if body.startswith("fatal") else 0.3)
        if self.is_dead:
            await trio.sleep_forever()
        if body.startswith("fatal"):
            self.fatal_attempts.append(message.attempt)
            await self.kill()
        else:
            self.handled[body] += 1
            self.other_attempts.add(message.attempt)
        self.running -= 1

    async def kill(self):
        """Nothing that the client does afterwards reaches a broker."""
        self.is_dead = True
        for stream in self.streams:
            await trio.aclose_forcefully(stream)
        self.life.cancel()
        await trio.lowlevel.checkpoint()


async def send(rocketmq, bodies, tag="job"):
    async with rocketmq.connect() as mq:
        await mq.send_batch("jobs", [Message(body, tag=tag) for body in bodies])


def dead_bodies(rocketmq, group="g"):
    return sorted(one.body.decode() for one in rocketmq.dead_letters(group))


async def run_to_the_end(service, dead=1):
    def is_done():
        return service.handled.keys() == set(GOOD) and len(dead_bodies(service.rocketmq)) >= dead

    await service.run_until(is_done)


@pytest.mark.parametrize("mode", MODES)
async def test_only_the_fatal_message_becomes_a_dead_letter(rocketmq, mode):
    await send(rocketmq, ["fatal", *GOOD])
    service = Service(rocketmq, **MODES[mode])
    await run_to_the_end(service)
    (letter,) = rocketmq.dead_letters("g")
    assert letter.body == b"fatal"
    assert "the process died" in letter.properties[OUR_DLQ_CAUSE]
    assert service.fatal_attempts == ([1, 2, 3] if mode == "pop" else [1, 1, 1])


async def test_crashes_are_attempts_only_of_the_message_at_fault(rocketmq):
    await send(rocketmq, ["fatal", *GOOD])
    service = Service(rocketmq, retries_max=3, **MODES["pull"])
    await run_to_the_end(service)
    assert (service.fatal_attempts, service.other_attempts) == ([1, 1, 1, 3, 4], {1})


@pytest.mark.parametrize("in_batches", [False, True])
@pytest.mark.parametrize("mode", ["pull", "pop"])
async def test_each_of_several_fatal_messages_is_one_dead_letter(rocketmq, mode, in_batches):
    await send(rocketmq, [*GOOD[:5], "fatal-1", "fatal-2", *GOOD[5:], "fatal-3"])
    service = Service(rocketmq, in_batches=in_batches, retries_max=0, **MODES[mode])
    await run_to_the_end(service, dead=3)
    assert dead_bodies(rocketmq) == ["fatal-1", "fatal-2", "fatal-3"]


@pytest.mark.parametrize("mode", ["pull", "pop"])
async def test_another_group_of_the_process_gets_no_dead_letter(rocketmq, mode):
    await send(rocketmq, ["fatal"], tag="a")
    await send(rocketmq, GOOD, tag="b")
    await run_to_the_end(Service(rocketmq, {"other": "b", "g": "a"}, **MODES[mode]))
    assert (dead_bodies(rocketmq), dead_bodies(rocketmq, "other")) == (["fatal"], [])


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
async def test_without_retries_max_the_groups_limit_counts(rocketmq, mode):
    await send(rocketmq, ["fatal"])
    rocketmq.parts().groups.find_or_create("g")
    service = Service(rocketmq, retries_max=None, **MODES[mode])
    await service.run_until(lambda: dead_bodies(rocketmq))
    assert service.fatal_attempts[-1] == 17


@pytest.mark.parametrize("mode", ["pull", "pop"])
async def test_one_crash_does_not_reduce_the_concurrency(rocketmq, mode):
    await send(rocketmq, GOOD)
    service = Service(rocketmq, retries_max=0, **MODES[mode])
    async with trio.open_nursery() as tasks:
        tasks.start_soon(run_to_the_end, service, 0)
        await until(lambda: service.running >= len(GOOD))
        await service.kill()
    assert (service.most_running, dead_bodies(rocketmq)) == (len(GOOD), [])


async def test_members_that_leave_with_a_message_unsettled_are_no_crashes(rocketmq):
    await send(rocketmq, ["slow"])
    for _ in range(5):
        options = {"start": "first", "retries_max": 0, "drain_s": 0}
        async with rocketmq.connect() as mq, mq.subscribe("jobs", group="g", **options) as jobs:
            with trio.fail_after(5):
                assert (await anext(jobs)).attempt == 1


async def test_cancelling_the_wait_for_a_repeat_loses_no_message(rocketmq):
    await send(rocketmq, GOOD)
    async with rocketmq.connect() as mq, mq.subscribe("jobs", group="g", start="first") as jobs:
        await anext(jobs)
    async with rocketmq.connect() as mq, mq.subscribe("jobs", group="g") as jobs:
        await trio.sleep(1)
        with rocketmq.slow(0.2), trio.move_on_after(0.1) as waiting:
            await anext(jobs)
        assert waiting.cancelled_caught
        assert [(await anext(jobs)).body.decode() for _ in GOOD] == GOOD


async def test_a_broker_that_refuses_reports_stops_no_message(rocketmq, monkeypatch):
    def refuse(*_, **__):
        refusals.append(trio.current_time())
        raise Refused(ResponseCode.SYSTEM_BUSY, "busy")

    refusals = []
    monkeypatch.setattr(f"{CRASHES}.ConsumerCrashes._note_start", refuse)
    await send(rocketmq, GOOD)
    for _ in range(2):
        async with rocketmq.connect() as mq, mq.subscribe("jobs", group="g", start="first") as jobs:
            assert [(await anext(jobs)).body.decode() for _ in GOOD] == GOOD
    assert len(refusals) == 1


async def test_after_a_reset_a_dead_letter_gets_a_fresh_start(rocketmq):
    await send(rocketmq, ["fatal"])
    rocketmq.parts().groups.find_or_create("g")
    await Service(rocketmq).run_until(lambda: dead_bodies(rocketmq))
    rocketmq.parts().offsets.reset("g", "jobs", 0, 0)
    for _ in range(2):  # the second time it is a repeat
        async with rocketmq.connect() as mq, mq.subscribe("jobs", group="g") as jobs:
            with trio.fail_after(10):
                assert (await anext(jobs)).body == b"fatal"
