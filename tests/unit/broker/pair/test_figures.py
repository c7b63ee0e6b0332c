"""What a pair shows to Prometheus: copies kept and wanted, ages at a slave that was away."""

import pytest
import trio

from broker_trio.broker.metrics.pair_samples import pair_samples
from broker_trio.broker.metrics.samples import broker_samples
from broker_trio.broker.pair.machine import EpochRequest
from broker_trio.broker.pair.stream.slave import FollowedMaster
from broker_trio.runtime.seams import Usage
from broker_trio.sim.world import World
from tests.sim.servers import PairServers, started
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SMALL

pytestmark = pytest.mark.medium


AGE = "rocketmq_consumer_lag_latency_milliseconds"


def copies(servers: PairServers, name: str) -> tuple[float, float]:
    """(min, wanted) as that broker shows them."""
    pairing = servers.apps[name].parts.pairing
    shown = {one.name: one.value for one in pair_samples(pairing, 0, trio.current_time(), 0)}
    return shown["brokertrio_copies_min"], shown["brokertrio_copies_wanted"]


@pytest.mark.parametrize(("mode", "wanted"), [("sync", 2), ("async", 1)])
@simulated(3)
async def test_copies_wanted_are_the_configuration_s_and_not_the_record_s(
    world: World, mode: str, wanted: int
) -> None:
    """PairDegraded compares the two: a degrade takes one away, also for longer than a week."""
    servers = await started(world, SMALL, mode)
    assert copies(servers, "a") == (wanted, wanted)
    assert copies(servers, "b")[1] == wanted
    world.nodes["b"].kill()
    await servers.replica("a").propose(EpochRequest("degrade"))
    await trio.sleep(20)
    assert copies(servers, "a") == (1, wanted)


def lags(servers: PairServers, name: str) -> dict[str, float]:
    """The replication lag of replica 2 as that broker shows it, by unit."""
    prefix, pairing = "brokertrio_replication_lag_", servers.apps[name].parts.pairing
    shown = pair_samples(pairing, 0, trio.current_time(), 0)
    return {
        one.name.removeprefix(prefix): one.value
        for one in shown
        if one.name.startswith(prefix) and one.labels == ("2",)
    }


@simulated(5)
async def test_a_slave_without_a_master_has_no_lag(world: World) -> None:
    """Nobody knows what it lacks then, and 0 would say that it lacks nothing."""
    servers = await started(world, SMALL, "async")
    await servers.send(3)
    await trio.sleep(1.1)
    assert lags(servers, "a") == lags(servers, "b") == {"bytes": 0, "messages": 0, "seconds": 0}
    world.nodes["a"].kill()
    await trio.sleep(15)
    assert lags(servers, "b") == {}
    slave = servers.apps["b"].parts.pairing.replication.slave
    slave.source = FollowedMaster("a:10912", slave._role.epoch, trio.current_time())
    assert lags(servers, "b") == {}, "attached, and not told yet how long the log is"


@simulated(6)
async def test_a_master_without_its_slave_has_no_lag_either(world: World) -> None:
    """What it shows is that nobody is attached: BrokerSlaveDown looks there."""
    servers = await started(world, SMALL, "async")
    world.nodes["b"].kill()
    await trio.sleep(15)
    assert lags(servers, "a") == {}
    pairing = servers.apps["a"].parts.pairing
    shown = {(one.name, *one.labels): one.value for one in pair_samples(pairing, 0, 0, 0)}
    assert shown["brokertrio_replication_replicas", "attached"] == 0


@simulated(4)
async def test_a_slave_that_was_away_takes_nothing_old_for_new(world: World) -> None:
    """It gets a minute's messages within a second, and knows that they are a minute old."""
    servers = await started(world, SMALL, "async")
    await servers.send(1)
    world.nodes["b"].kill()
    parts = servers.apps["a"].parts
    await servers.send(8)
    parts.groups.find_or_create("g")
    for queue_id in range(8):
        if parts.store.queues.max_offset("TopicTest", queue_id):
            parts.offsets.commit("g", "TopicTest", queue_id, 0)
    await trio.sleep(60)
    await servers.up("b")
    await trio.sleep(5)
    ages = {name: age_at(servers, world, name) for name in "ab"}
    assert ages["b"] > 60_000
    assert abs(ages["a"] - ages["b"]) <= 1_000


def age_at(servers: PairServers, world: World, name: str) -> float:
    """The group's age as that broker shows it, without a poll in the meantime."""
    parts, now_ms = servers.apps[name].parts, world.nodes[name].clock.wall_ms()
    parts.ages._unconsumed = {}
    shown = broker_samples(parts, Usage(1, 1), now_ms)
    (age,) = [one.value for one in shown if one.name == AGE and one.labels[1] == "g"]
    return age
