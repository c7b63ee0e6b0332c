"""Lite subscribers go on after a failover: soon, in order, and without a gap."""

from collections import defaultdict
from contextlib import suppress

import pytest
import trio

from broker_trio.client.errors import ClientError
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.sim.world import World
from tests.sim.auto_pair import auto_pair
from tests.sim.clients import client
from tests.simulated import simulated
from tests.waiting import until

pytestmark = pytest.mark.slow
NAMES = [f"chat-{number}" for number in range(4)]


class Chats:
    """What was acknowledged to the producer, and what each group has handled."""

    def __init__(self):
        self.acknowledged = set()
        self.handled = defaultdict(list)  # numbers, by group and name

    async def produce(self, mq):
        for number in range(1_000_000):
            with suppress(ClientError):  # the master is down
                await mq.send("chats", str(number), lite_topic=NAMES[number % len(NAMES)])
                self.acknowledged.add(number)
            await trio.sleep(0.1)

    async def consume(self, mq, group, names):
        async def handle(message):
            await trio.sleep(0.05)
            self.handled[group, message.lite_topic].append(int(message.body))

        async with mq.subscribe_lite("chats", group=group, lite_topics=names) as subscription:
            await subscription.each(handle)

    def has_handled(self, numbers):
        return all(
            number in self.handled[group, NAMES[number % len(NAMES)]]
            for group in ("named", "all")
            for number in numbers
        )


@pytest.mark.parametrize("lost", ["nothing", "responses", "acks"])
@simulated(1)
async def test_subscribers_go_on_within_5_s_of_a_failover(world: World, lost):
    pair = await auto_pair(world)
    for group, wildcard in (("named", "false"), ("all", "true")):
        attributes = {"lite.bind.topic": "chats", "lite.sub.wildcard": wildcard}
        pair.parts("a").groups.put(SubscriptionGroupConfig(group, attributes=attributes))
    chats = Chats()
    async with (
        client(pair, "shop") as mq,
        client(pair, "bots") as bots,
        trio.open_nursery() as tasks,
    ):
        await mq.admin.topics.create("chats", {}, attributes="+message.type=LITE")
        await trio.sleep(20)  # younger nameservers support no failover
        tasks.start_soon(chats.produce, mq)
        tasks.start_soon(chats.consume, bots, "named", NAMES)
        tasks.start_soon(chats.consume, bots, "all", [])
        await trio.sleep(3)
        if lost == "responses":
            world.network.cut_one_way("a", "bots")
        elif lost == "acks":
            await until(lambda: pair.parts("a").pop.state.table.count, 1)
            world.network.cut_one_way("bots", "a")
        await trio.sleep(0.3)
        world.network.reset("a", "bots")  # or what was cut off would only be late
        await pair.end("a")
        world.network.heal("a", "bots")
        await until(pair.parts("b").role.is_master, 5)
        deadline = trio.current_time() + 5
        await trio.sleep(3)
        owed = set(chats.acknowledged)
        assert len(owed) > 30
        await until(lambda: chats.has_handled(owed), deadline - trio.current_time())
        tasks.cancel_scope.cancel()
    assert len(chats.handled) == 2 * len(NAMES)
    for numbers in chats.handled.values():
        assert list(dict.fromkeys(numbers)) == sorted(set(numbers))
