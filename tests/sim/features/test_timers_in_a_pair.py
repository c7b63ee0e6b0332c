"""A slave knows the pending timers, and a recall finds the master after a switch."""

import pytest
import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.names import TIMER_TOPIC, TRACE_TOPIC
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import Command
from tests.sim.auto_pair import auto_pair, send_of
from tests.sim.servers import TOPIC
from tests.simulated import simulated

pytestmark = pytest.mark.medium


@simulated(1)
async def test_a_client_with_an_old_route_sends_and_recalls(world: World) -> None:
    """The old master forwards both, and the new one delivers only what is left."""
    pair = await auto_pair(world)
    async with RemotingClient(through(world.network.boot("java"))) as java:

        async def timer(seconds: int) -> Command:
            send = send_of(seconds)
            send.ext["i"] += f"TIMER_DELAY_SEC\x01{seconds}\x02"
            handle = (await java.call("a:10911", send)).ext["recallHandle"]
            return Command(RequestCode.RECALL_MESSAGE, ext={"topic": TOPIC, "recallHandle": handle})

        _, _, before = [await timer(seconds) for seconds in (1, 8, 9)]
        await trio.sleep(3.5)
        assert pair.parts("b").timers.tracker.pending.messages == 2
        await pair.switch("a", "b")
        for recall in (before, await timer(4)):
            assert (await java.call("a:10911", recall)).code == 0
    await trio.sleep(8)
    for name in "ab":
        timers = pair.parts(name).timers
        assert (timers.delivered[TOPIC], timers.tracker.pending.messages) == (1, 0)


@simulated(1)
async def test_a_rolling_upgrade_brings_the_new_system_topics(world: World) -> None:
    """The upgraded slave has copied the table of a master that has none of them."""
    pair, new = await auto_pair(world), {TIMER_TOPIC, TRACE_TOPIC}
    for topic in sorted(new):
        pair.parts("a").topics.delete(topic)
    pair.parts("a").topics.restore = lambda _queues: []
    await trio.sleep(3)
    assert new.isdisjoint(pair.parts("b").topics.table)
    await pair.switch("a", "b")
    await trio.sleep(3)
    for name in "ab":
        assert new <= pair.parts(name).topics.table.keys()
