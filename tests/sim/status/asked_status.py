"""Asks a simulated cluster for its status, as the command does."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.ops.connection.target import ClusterTarget
from broker_trio.ops.status.answer import ClusterStatus, ServerStatus
from broker_trio.ops.status.gather import fetch_status
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.world import World
from tests.simulator.cluster.cluster import SimCluster
from tests.simulator.cluster.pair import TWO_DISKS, Pair

TIMEOUT_S = 5.0


@asynccontextmanager
async def operator_of(cluster: SimCluster, nameservers=()) -> AsyncIterator[Cluster]:
    async with RemotingClient(through(cluster.world.network.boot("operator"))) as client:
        calls = Calls(client, timeout_s=TIMEOUT_S)
        yield Cluster(calls, Nameservers(calls, nameservers or cluster.nameserver_addresses))


async def status_of(cluster: SimCluster, expected=(), nameservers=(), **options) -> ClusterStatus:
    async with operator_of(cluster, nameservers) as asked:
        target = ClusterTarget(asked.nameservers.addresses, TIMEOUT_S)
        return await fetch_status(asked, target, expected, **options)


async def wait_for_status(cluster: SimCluster, is_reached, **options) -> ClusterStatus:
    with trio.fail_after(60):
        while not is_reached(status := await status_of(cluster, **options)):  # noqa: ASYNC110
            await trio.sleep(0.5)
    return status


async def start_pair(world: World, *, replicas: int = 2, takeover: str = "auto") -> Pair:
    pair = Pair(world, TWO_DISKS, replicas=replicas)
    for settings in pair.settings.values():
        settings["takeover"] = takeover
    await pair.wait_healthy()
    failover = "automatic" if takeover == "auto" else "manual"
    await wait_for_status(pair, lambda one: one.is_healthy and one.pairs[0].failover == failover)
    return pair


def list_down(status: ClusterStatus) -> list[ServerStatus]:
    return [server for server in status.servers if not server.is_up]
