"""An administrator's commands at a pair of whole brokers."""

from types import SimpleNamespace

import pytest
import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.pairs.plans import ACK_S, PairPlan, plan_promote, plan_switchover
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.ops.drill.catalogue import find
from broker_trio.ops.drill.run import preconditions
from broker_trio.ops.drill.run.preconditions import DrillOptions, before
from broker_trio.sim.world import World
from tests.sim.clients import client
from tests.sim.servers import started
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SYNC

pytestmark = pytest.mark.medium


A, B = "pair/1", "pair/2"
STALL_S = 2.5  # The master is asked under two addresses, for a second each.


def switchover(master: str, slave: str):
    def build(view: PairView) -> PairPlan:
        return plan_switchover(view, view.find(master), view.find(slave))

    return build


@pytest.mark.slow
@simulated(3)
async def test_a_switchover_back_at_once_waits_for_the_slaves_ack(world: World) -> None:
    pair = await started(world, SYNC, "sync")
    await pair.send(1)
    waited: list[PairPlan] = []
    async with client(pair, "operator") as mq:
        pairs = mq.admin.pairs
        for master, slave in ((A, B), (B, A), (A, B)):
            began = trio.current_time()
            plan = await pairs.plan("pair", switchover(master, slave), on_wait=waited.append)
            assert plan.refusal == ""
            assert trio.current_time() - began < ACK_S
            await pairs.carry_out(plan)
            assert slave == (await pairs.verdict("pair")).master
    assert waited, "without the wait, one of them is refused"


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["failover", "restart"])
@simulated(4)
async def test_dismissal_outlasts_a_power_loss_right_after_its_response(world, fault) -> None:
    pair = await started(world, SYNC, "sync")
    async with client(pair, "operator") as mq:
        await mq.admin.topics.create("orders", {})
        async with mq.subscribe("orders", group="billing", start="first") as orders:
            for _ in range(3):
                await mq.send("orders", "x")
                (await anext(orders)).reject("no price")
        await trio.sleep(5)
        (queue,) = (await mq.admin.dead_letters.of("billing")).queues
        assert await mq.admin.dead_letters.dismiss(queue, [(0, 1), (2, 3)]) == 2
        for name in "ab":
            world.nodes[name].kill(power=True)
    await trio.sleep(10)
    async with client(pair, "later") as mq:
        await pair.up(*("ab" if fault == "restart" else "b"))
        if fault == "failover":
            view = await mq.admin.pairs.look("pair", ["b:10911"])
            await mq.admin.pairs.carry_out(plan_promote(view, view.find(B), one_copy=True))
        await pair.writable("a" if fault == "restart" else "b")
        await trio.sleep(1)
        (queue,) = (await mq.admin.dead_letters.of("billing")).queues
        assert (queue.waiting_runs, queue.dismissed) == ([(1, 2)], 2)


async def slow_down_master(world, mq) -> None:
    """Delay the next responses for longer than a status waits by default."""
    world.network.stall("operator", "a", STALL_S)
    assert (await mq.admin.pairs.look("pair")).master is None
    await trio.sleep(STALL_S)
    world.network.stall("operator", "a", STALL_S)


@simulated(1)
async def test_drill_does_not_take_a_slow_master_for_a_missing_one(world) -> None:
    pair = await started(world, SYNC, "sync")
    await pair.send(1)
    async with client(pair, "operator") as mq:
        await slow_down_master(world, mq)
        cluster = Cluster(mq.session.calls, mq.session.nameservers)
        _, checks = await before(cluster, find("kill_master"), DrillOptions(confirm=""))
    (in_sync,) = [check for check in checks if check.name == "the pair is in sync"]
    assert in_sync.ok, in_sync.fact


@pytest.mark.parametrize("ahead_ms", [900, -900])
@simulated(1)
async def test_drill_measures_the_clock_of_each_replica(world, monkeypatch, ahead_ms) -> None:
    pair = await started(world, SYNC, "sync")
    await pair.send(1)
    clocks = {A: world.nodes["a"].clock, B: world.nodes["b"].clock}
    ledger = SimpleNamespace(wall_ms=lambda: clocks[A].wall_ms() - ahead_ms)
    monkeypatch.setattr(preconditions, "RealClock", lambda: ledger)
    async with client(pair, "operator") as mq:
        cluster = Cluster(mq.session.calls, mq.session.nameservers)
        options = DrillOptions(confirm="DefaultCluster", nameservers=mq.admin.hosts.nameservers)
        run, checks = await before(cluster, find("kill_master"), options)
    assert run.clocks.keys() == clocks.keys(), checks
    for who, measured in run.clocks.items():
        true_ms = clocks[who].wall_ms() - ledger.wall_ms()
        assert abs(measured.ahead_ms - true_ms) <= measured.error_ms + 1 < 50


@simulated(1)
async def test_switchover_from_a_slow_master_is_not_refused(world) -> None:
    pair = await started(world, SYNC, "sync")
    await pair.send(1)
    async with client(pair, "operator") as mq:
        await slow_down_master(world, mq)
        pairs = mq.admin.pairs
        await pairs.carry_out(await pairs.plan("pair", switchover(A, B), within_s=3))
        assert (await pairs.verdict("pair")).master == B
