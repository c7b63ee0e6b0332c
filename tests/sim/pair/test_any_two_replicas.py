"""A pair that has lost replica 1 or 2 for good works like any other."""

import msgspec
import pytest

from broker_trio.broker.config import BrokerConfig
from broker_trio.client.admin.pairs.plans import plan_force
from broker_trio.client.admin.pairs.stores import is_unknown_to_nameservers
from broker_trio.model.pair import Risk
from broker_trio.sim.world import Node, World
from tests.sim.clients import client
from tests.sim.replication.replication_rig import wait_for
from tests.sim.servers import PairServers
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SYNC

pytestmark = pytest.mark.slow


class WithReplica3(PairServers):
    """`a` has the id `first` and `b` has 3, each with the role that the playbooks write."""

    def __init__(self, world: World, first: int, takeover: str) -> None:
        super().__init__(world, SYNC, "sync", "ab")
        self._ids = {"a": first, "b": 3}
        self._takeover = takeover

    def broker_config(self, node: Node) -> BrokerConfig:
        config = super().broker_config(node)
        replica_id = self._ids[node.name]
        replication = msgspec.structs.replace(
            config.replication,
            replica_id=replica_id,
            role="master" if replica_id == 1 else "slave",
            takeover=self._takeover,
        )
        return msgspec.structs.replace(config, replication=replication)

    async def check_two_copies(self) -> None:
        def has_two_members() -> bool:
            replicas = [self.replica(name) for name in "ab"]
            return any(
                one.is_master and one.min_copies == 2 and one.followers.counted() is not None
                for one in replicas
            )

        await wait_for(has_two_members, 120)
        (receipt,) = await self.send(1)
        assert not isinstance(receipt, Exception), receipt


@pytest.mark.parametrize("takeover", ["manual", "auto"])
@pytest.mark.parametrize("first", [1, 2])
@simulated(1)
async def test_replica_3_becomes_a_member_and_is_one_after_restarts(world, first, takeover) -> None:
    pair = WithReplica3(world, first, takeover)
    await pair.up(*pair.nameserver_names)
    await pair.up("a", "b")
    if first != 1:  # as in a restore onto new nameservers
        async with client(pair, "operator") as mq:
            pairs = mq.admin.pairs
            view = await pairs.look("pair", ("a:10911", "b:10911"))
            assert view.master is None
            assert is_unknown_to_nameservers(view)
            plan = plan_force(view, view.find("pair/2"), Risk("operator", "restored", 0))
            assert plan.refusal == ""
            await pairs.carry_out(plan)
    await pair.check_two_copies()
    for names in ("b", "a", "ab"):
        for name in names:
            world.nodes[name].kill(power=True)
        await pair.up(*names)
        await pair.check_two_copies()
