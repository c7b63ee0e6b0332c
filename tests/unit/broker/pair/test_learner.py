"""Three replicas of one broker name, whole servers: the third follows whoever is master, and
counts for nothing: not for SEND_OK, not for a lease, not for a promotion."""

import pytest
import trio

from broker_trio.broker.config import BrokerConfig, ReplicationSection, check
from broker_trio.broker.pair.machine import EpochRequest
from broker_trio.model.errors import Refused
from broker_trio.sim.world import World
from tests.sim.replication.replication_rig import wait_for
from tests.sim.servers import PairServers, started
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SYNC


async def until(servers: PairServers, **wanted: str) -> None:
    await wait_for(lambda: wanted == {n: servers.replica(n).status().state for n in wanted}, 60)


@pytest.mark.slow
@simulated(41)
async def test_a_third_replica_follows_every_master_and_never_counts(world: World) -> None:
    """Through a dead slave, a promotion and the old master's return."""
    servers = await started(world, SYNC, "sync", "abc")
    await until(servers, a="owner", b="slave", c="learner")
    await servers.send(10)
    await servers.wait_caught_up("a", "c")
    reported = servers.replica("a").status()
    assert {lag.replica_id: lag.in_sync for lag in reported.slaves} == {2: True, 3: False}
    learner = servers.replica("c")
    for want in ("promote", "degrade"):
        with pytest.raises(Refused, match="cannot do that"):
            await learner.propose(EpochRequest(want))
    world.nodes["b"].kill()
    await trio.sleep(5)
    refused = await servers.send(1)
    assert isinstance(refused[0], Exception), "two copies are needed, and a learner's is none"
    master = servers.replica("a")
    await master.propose(EpochRequest("degrade"))
    await until(servers, a="owner")
    await trio.sleep(30)
    assert len(master.members) == 1, "a learner is not restored in the other's place"
    await servers.up("b")
    await trio.sleep(15)
    assert len(master.members) == 2
    await until(servers, a="owner", b="slave", c="learner")
    world.nodes["a"].kill()
    await servers.replica("b").propose(EpochRequest("promote"))
    await until(servers, b="owner", c="learner")
    await servers.up("a")
    await until(servers, a="slave", b="owner", c="learner")
    await servers.send(10)
    await servers.wait_caught_up("b", "c")
    await servers.wait_caught_up("b", "a")


def test_replicas_beyond_the_two_are_named_once_each() -> None:
    """A list that names the peer again is refused: another replica was meant."""
    pair = ReplicationSection(replica_id=1, peer="h:1", key_file="k", others=("h:1", "h:2"))
    problems = check(BrokerConfig(nameservers=("h:9876",), replication=pair))
    assert any("each once" in one for one in problems)
    lone = ReplicationSection(others=("h:1",))
    assert check(BrokerConfig(replication=lone)) == ["replication.others without replication.peer"]
