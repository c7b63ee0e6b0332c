"""Whole servers: a pair of brokers, three nameservers, a client; the real records and streams."""

import msgspec
import pytest
import trio

from broker_trio.broker.config import BrokerConfig, ReplicationSection, check
from broker_trio.sim.world import World
from tests.sim.replication.replication_rig import bytes_of
from tests.sim.servers import started
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SMALL, SYNC

pytestmark = pytest.mark.medium


@pytest.mark.parametrize(
    ("store", "mode", "durability"),
    [
        (SYNC, "sync", "replicated_disk"),
        (SMALL, "sync", "replicated"),
        (SYNC, "async", "disk"),
        (SMALL, "async", "memory"),
    ],
)
@simulated(1)
async def test_receipt_reports_the_durability_reached(world: World, store, mode, durability):
    """The four modes of the promises, as a sender sees them; both logs are equal."""
    servers = await started(world, store, mode)
    receipts = await servers.send(20)
    await trio.sleep(3)
    a, b = (servers.apps[name].parts.store for name in "ab")
    assert a.log.max_offset == b.log.max_offset > 0
    end = a.log.max_offset
    assert await bytes_of(a, 0, end) == await bytes_of(b, 0, end)
    assert a.queues.max_offset("TopicTest", 0) == b.queues.max_offset("TopicTest", 0)
    assert servers.apps["b"].parts.topics.get("TopicTest") is not None
    for name in "ab":
        shown = {(one.name, one.labels): one.value for one in servers.apps[name]._samples()}
        for unit in ("bytes", "messages", "seconds"):
            assert shown[f"brokertrio_replication_lag_{unit}", ("2",)] == 0
        assert shown["brokertrio_master", ()] == (name == "a")
    assert {one.status for one in receipts} == {"SUCCESS"}
    assert {one.durability for one in receipts} == {durability}


@simulated(2)
async def test_a_master_that_starts_again_goes_on_in_a_new_epoch(world: World) -> None:
    """After a power loss and after a clean stop of both: nothing lost, logs equal."""
    servers = await started(world, SYNC, "sync")
    await servers.send(10)
    world.nodes["a"].kill(power=True)
    await servers.up("a")
    await servers.writable("a")
    await servers.send(10)
    await world.nodes["a"].stop()
    await world.nodes["b"].stop()
    await servers.up("a", "b")
    await servers.writable("a")
    await servers.send(10)
    await trio.sleep(3)
    a, b = (servers.apps[name].parts.store for name in "ab")
    end = a.log.max_offset
    assert await bytes_of(a, 0, end) == await bytes_of(b, 0, end)
    total = sum(a.queues.max_offset("TopicTest", queue) for queue in range(8))
    assert total == 30 == sum(b.queues.max_offset("TopicTest", queue) for queue in range(8))
    role = servers.apps["a"].parts.pairing.replication.role
    assert role.epoch.counter >= 3


@simulated(3)
async def test_without_a_slave_nothing_is_appended(world: World) -> None:
    """Senders are refused, for another pair to take it, and the log does not grow."""
    servers = await started(world, SYNC, "sync")
    await servers.send(5)
    world.nodes["b"].kill()
    await trio.sleep(5)
    store = servers.apps["a"].parts.store
    end = store.log.max_offset
    stats = servers.apps["a"].parts.pairing.replication.acks
    (error,) = await servers.send(1)
    assert "SLAVE_NOT_AVAILABLE" in str(error)
    assert "broker-trio degrade" in str(error)
    assert store.log.max_offset == end
    assert stats.refused_no_slave > 0


def test_a_pair_s_settings_are_checked():
    """Every mistake at once, each with what to do."""

    section = ReplicationSection(
        replica_id=0, peer="here:65535", in_sync_replicas_min=1, lease_ms=1_000, chunk_bytes=1
    )
    problems = "\n".join(check(BrokerConfig(listen="127.0.0.1:0", replication=section)))
    for text in (
        "replica_id",
        "here:65535",
        "in_sync",
        "lease_ms",
        "chunk_bytes",
        "key_file",
        ":0",
    ):
        assert text in problems
    assert check(BrokerConfig(replication=ReplicationSection(key_file="x")))
    good = ReplicationSection(peer="127.0.0.1:20911", key_file="k")
    assert check(BrokerConfig(nameservers=("127.0.0.1:9876",), replication=good)) == []
    assert msgspec.structs.asdict(good)["role"] == "slave"
