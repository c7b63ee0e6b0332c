"""A slave indexes lite topics, and goes on at their offsets once it is the master."""

import msgspec
import pytest
import trio

from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.world import World
from tests.sim.auto_pair import auto_pair, send_of
from tests.sim.servers import TOPIC
from tests.sim.store.lite_workload import read_all
from tests.simulated import simulated


@pytest.mark.medium
@simulated(1)
async def test_lite_offsets_go_on_after_a_switchover_through_the_old_master(world: World) -> None:
    pair = await auto_pair(world)
    async with RemotingClient(through(world.network.boot("java"))) as java:

        async def send(number: int, name: str = "") -> None:
            command = send_of(number)
            command.body = b"%d" % number
            command.ext["i"] += f"__LITE_TOPIC\x01{name}\x02"
            assert (await java.call("a:10911", command)).code == 0

        await send(0)
        topics = pair.parts("a").topics
        topics.put(msgspec.structs.replace(topics.get(TOPIC), attributes={"message.type": "LITE"}))
        for number, name in enumerate("aba", 1):
            await send(number, name)
        await trio.sleep(1)
        assert await read_all(pair.parts("b").store, "a", TOPIC) == {0: b"1", 1: b"3"}
        await pair.switch("a", "b")
        for number, name in enumerate("abc", 4):
            await send(number, name)
    await trio.sleep(1)
    for replica in "ab":
        store = pair.parts(replica).store
        assert await read_all(store, "a", TOPIC) == {0: b"1", 1: b"3", 2: b"4"}
        assert (store.lite.count, store.lite.rebuild_count) == (3, 0)
