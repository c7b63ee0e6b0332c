"""A nameserver keeps what each replica says of itself, and probes it as often as it asks."""

import pytest
import trio

from broker_trio.model.pair import Fitness
from broker_trio.namesrv.pairs.probing import ReplicaProbes
from broker_trio.namesrv.pairs.sightings import REPLICAS_MAX, Sightings
from broker_trio.sim.clock import SimClock
from broker_trio.wire.bodies.pair import ReplicaReport
from tests.simulated import simulated


def report(fitness=Fitness.ABLE, **fields):
    defaults = {"store_id": "store", "address": "a:1", "probe_within_ms": 1_500}
    return ReplicaReport(fitness=fitness, **defaults | fields)


def idle_sightings(world):
    return Sightings(ReplicaProbes(world.network.host("ns"), SimClock()))


@pytest.mark.parametrize(
    ("later", "able_ms"),
    [
        (Fitness.ABLE, 1_000),
        (Fitness.UNKNOWN, 3_000),
        (Fitness.NO_DISK, 3_000),
        (Fitness.UNREACHED, -1),
        (Fitness.UNHEARD, -1),
    ],
)
@simulated(1)
async def test_only_a_cut_erases_that_a_replica_could_serve(world, later, able_ms):
    sightings = idle_sightings(world)
    sightings.note("pair", report(), 0.0)
    sightings.note("pair", report(later), 2.0)
    found = sightings.describe("pair", 3.0)["store"]
    assert (found.fitness, found.heard_ms, found.able_ms) == (later, 1_000, able_ms)


@simulated(1)
async def test_stores_of_a_pair_are_limited(world):
    sightings = idle_sightings(world)
    for number in range(REPLICAS_MAX + 1):
        sightings.note("pair", report(store_id=str(number)), number)
    assert sightings.describe("pair", 9.0).keys() == set(map(str, range(1, REPLICAS_MAX + 1)))
    assert sightings.describe("other", 9.0) == {}


async def keep_reporting(sightings, seconds, **fields):
    for _ in range(int(seconds * 10)):
        sightings.note("pair", report(**fields), trio.current_time())
        await trio.sleep(0.1)
    return sightings.describe("pair", trio.current_time())["store"].reach


async def probing_sightings(world):
    probes = ReplicaProbes(world.network.host("ns"), SimClock())
    world.nursery.start_soon(probes.run)
    await trio.sleep(0.01)
    return Sightings(probes), await world.network.host("a").listen("a:1")


@pytest.mark.parametrize(("within_ms", "count"), [(1_450, 2), (450, 6)])
@simulated(1)
async def test_replica_is_probed_as_often_as_it_asks(world, within_ms, count):
    sightings, listener = await probing_sightings(world)
    await keep_reporting(sightings, 3.0, probe_within_ms=within_ms)
    assert len(listener._waiting) == count


@simulated(1)
async def test_repair_of_a_port_is_noticed_soon(world):
    sightings, _ = await probing_sightings(world)
    await keep_reporting(sightings, 1.0)
    world.network.block_ports("a", "reject")
    assert (await keep_reporting(sightings, 0.8)).is_lost
    assert (await keep_reporting(sightings, 0.1)).probed_ms > 150, "each report starts a probe"
    world.network.open_ports("a")
    assert not (await keep_reporting(sightings, 0.6)).is_lost


@simulated(1)
async def test_backlog_is_no_failure_and_a_new_address_has_no_history(world):
    sightings, _ = await probing_sightings(world)
    await keep_reporting(sightings, 1.0)
    world.network.block_ports("a", "reject")
    assert not (await keep_reporting(sightings, 3.0, is_backlogged=True)).is_lost
    assert not (await keep_reporting(sightings, 0.1, address="a:2")).was_reached
