"""Starts a cluster with one broker."""

from tests.sim.admin_calls import create
from tests.simulator.cluster.cluster import SYNC, SimCluster


async def start_single(world, store=SYNC):
    cluster = SimCluster(world, store=store)
    await cluster.start()
    await create(cluster)
    return cluster
