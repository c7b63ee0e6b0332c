"""Without automatic failover too, routes keep a master that only its slave reaches."""

import trio

from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from tests.simulated import simulated
from tests.simulator.cluster.direct_sender import RoutedSender
from tests.simulator.cluster.pair import TWO_DISKS, Pair


@simulated(1)
async def test_route_lasts_as_long_as_the_slave_follows_the_master(world):
    pair = Pair(world, TWO_DISKS)
    await pair.wait_healthy()
    async with RemotingClient(through(world.network.host("client"))) as client:
        sender = RoutedSender(pair, "t", client)
        await sender.create_topic()
        await trio.sleep(1.0)
        for name in pair.nameserver_names:
            world.network.reject("b0", name)
        await trio.sleep(0.1)
        assert await sender.send_through("ns0") == ""
        await pair.end("b0")
        await trio.sleep(1.5)
        assert await sender.send_through("ns0") == "its route has no master"
