"""Starts a classic master and its slave."""

from broker_trio.sim.world import World
from broker_trio.store.config import StoreConfig
from tests.sim.servers import ClassicServers
from tests.simulator.cluster.cluster import SMALL


async def started(world: World, store: StoreConfig = SMALL, *, sent: int = 0) -> ClassicServers:
    servers = ClassicServers(world, store)
    await servers.up("ns0", "a")
    if sent:
        await servers.send(sent)
    await servers.up("b")
    return servers
