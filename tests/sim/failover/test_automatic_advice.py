"""On real replicas, what the verdict leaves to an idle pair is what the pair then does."""

import pytest
import trio

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.sim.simulate import simulate
from tests.simulator.cluster.pair import TWO_DISKS, Pair
from tests.simulator.cluster.pair_operator import Operator
from tests.simulator.cluster.producer import SimProducer

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("victim", ["b0", "b1"], ids=["master", "slave"])
def test_an_idle_pair_that_lost_a_replica_gets_no_command_and_takes_the_next_send(victim):
    async def scenario(world):
        pair = Pair(world, TWO_DISKS)
        for settings in pair.settings.values():
            settings["takeover"] = "auto"
        operator = Operator(pair)
        await pair.wait_healthy()
        await trio.sleep(5)
        await pair.end(victim)
        for _ in range(30):
            advice = verdict(await operator.poll()).instruction
            assert advice.command in {"", "broker-trio doctor"}, advice
            assert "sends are refused" not in advice.text
            await trio.sleep(0.2)
        assert advice.kind == "restore"
        producer = SimProducer(pair, "next", "t")
        producer.go(1)
        await producer.done()
        assert pair.history.sent[-1].outcome.name == "ACKED"
        world.power_loss()

    simulate(0, scenario)
