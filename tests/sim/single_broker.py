"""Starts a cluster with one broker."""

from broker_trio.sim.cluster.cluster import SYNC, SimCluster
from tests.sim.admin_calls import create


async def start_single(world, store=SYNC):
    cluster = SimCluster(world, store=store)
    await cluster.start()
    await create(cluster)
    return cluster
