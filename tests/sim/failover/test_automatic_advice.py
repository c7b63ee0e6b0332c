"""On real replicas, what the verdict leaves to an idle pair is what the pair then does."""

import pytest
import trio

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import kept_of
from broker_trio.sim.simulate import simulate
from tests.sim.status.asked_status import operator_of, start_pair, status_of
from tests.simulator.cluster.pair import TWO_DISKS, Pair
from tests.simulator.cluster.pair_operator import Operator
from tests.simulator.cluster.producer import SimProducer
from tests.waiting import until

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


def test_a_new_pair_is_not_told_to_promote_while_its_own_takeover_awaits_the_lease():
    """The master dies right after the start."""

    async def scenario(world):
        pair = Pair(world, TWO_DISKS)
        for settings in pair.settings.values():
            settings["takeover"] = "auto"
        operator = Operator(pair)
        await pair.wait_healthy()
        await pair.end("b0")
        assert verdict(await operator.poll()).instruction.command in {"", "broker-trio doctor"}
        machine = pair.replica("b1").machine
        await until(lambda: machine.kept.proposed is not None, pause_s=0.001)
        seen = await operator.poll()
        assert [kept_of(one).proposed is not None for one in seen.replicas.values()] == [True]
        advice = verdict(seen).instruction
        assert (advice.kind, advice.command) == ("wait", "")
        await until(lambda: machine.is_master)
        world.power_loss()

    simulate(0, scenario)


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [2, 3])
def test_no_moment_of_an_automatic_failover_gets_a_command(replicas):
    async def scenario(world):
        pair = await start_pair(world, replicas=replicas)
        advised = {}
        async with operator_of(pair) as asked:
            pair.node("b0").kill()
            with trio.move_on_after(4):
                while True:
                    advice = verdict(await asked.admin.pairs.look("pair")).instruction
                    if advice.command not in {"", "broker-trio doctor"}:
                        advised[advice.command] = advice.text
        assert advised == {}
        assert (await status_of(pair)).pairs[0].copies == replicas - 1

    simulate(0, scenario)
