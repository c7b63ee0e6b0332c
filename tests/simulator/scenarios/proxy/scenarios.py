"""Defines the two simulated scenarios in which gRPC clients use proxies under faults.

`alone` runs the clients of workload.py at a single broker, and `in_pair` at a pair with automatic
failover. That module is imported late, since it needs the optional packages of the extra `proxy`.

The workload gets `faults`, which injects faults and returns once all is repaired, and it raises if
a client saw something wrong.
"""

from broker_trio.broker.config import TransactionsSection
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, SimCluster, sound
from tests.simulator.scenarios.features.run import Faults, alone, in_pair

# Brokers ask often for the decision of an open transaction, and do not give up within a run.
PATIENT = TransactionsSection(timeout_ms=1_000, check_interval_ms=2_000, checks_max=1_000)


async def _workload(cluster: SimCluster, faults: Faults) -> None:
    from tests.simulator.scenarios.proxy.workload import run_workload  # noqa: PLC0415

    await run_workload(cluster, faults)


async def proxy(world: World, *, plant: Plant = sound) -> PassedRun:
    """gRPC clients at two proxies and one broker, under any fault of each."""
    world.broker_settings["transactions"] = PATIENT
    return await alone(world, plant, _workload)


async def pair_proxy(world: World, *, plant: Plant = sound) -> PassedRun:
    """gRPC clients at two proxies and a pair, under any fault of each."""
    world.broker_settings["transactions"] = PATIENT
    return await in_pair(world, plant, _workload)
