"""One replica and one nameserver survive: the steps of the playbook recover_majority."""

import pytest
import trio

from broker_trio.client.admin.pairs.plans import plan_recovery
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.pair import PairState
from broker_trio.sim.simulate import simulate
from tests.simulator.cluster.pair import NAME, TWO_DISKS, Pair
from tests.simulator.cluster.pair_operator import RISK, Operator
from tests.simulator.cluster.producer import SimProducer

pytestmark = pytest.mark.slow
LOST_NAMESERVERS = ("ns0", "ns1")


async def send(pair, producer_name):
    """Return where the master's confirmed log ends after some sends."""
    store = pair.parts(pair.master_name()).store
    before = store.confirm_offset
    producer = SimProducer(pair, producer_name, "t")
    producer.go(5)
    await producer.done()
    assert store.confirm_offset > before
    return store.confirm_offset


async def recover(operator, survivor):
    view = await operator.poll()
    plan = plan_recovery(view, view.replicas[f"{survivor}:10911"], RISK, lost_host="the other")
    assert await operator.carry_out(view, plan)
    return plan


async def run_without(pair, operator, names):
    """Let b0 make epochs and acknowledge messages that these hosts do not see."""
    for name in names:
        await pair.end(name, power=True)
    for _ in range(4):
        await operator.send_action("b0", "degrade")
        await trio.sleep(1)
    await send(pair, "unseen")


@pytest.mark.parametrize("takeover", ["manual", "auto"])
@pytest.mark.parametrize(
    ("survivor", "absent", "loss"),
    [
        ("b0", (), "nothing, unless the lost hosts had failed over"),
        ("b1", (), "nothing, unless the lost master had run degraded"),
        ("b1", ("b1",), "everything that it did not copy"),
        ("b1", ("b1", "ns2"), "nothing, unless the lost master had run degraded"),
    ],
    ids=["master", "slave in sync", "stale slave", "slave that cannot know that it is stale"],
)
def test_survivor_serves_and_returning_hosts_change_nothing(takeover, survivor, absent, loss):
    async def scenario(world):
        pair = Pair(world, TWO_DISKS)
        for settings in pair.settings.values():
            settings["takeover"] = takeover
        operator = Operator(pair)
        lost = pair.other(survivor)
        await pair.wait_healthy()
        await send(pair, "before")
        assert "responds, so it is not lost" in (await recover(operator, survivor)).refusal
        if absent:
            await run_without(pair, operator, absent)
        lost_end = pair.parts(lost).store.log.max_offset
        for name in (*LOST_NAMESERVERS, lost):
            await pair.end(name, power=True)
        for name in absent:
            await pair.up(name)
        await trio.sleep(8)
        assert verdict(await operator.poll()).instruction.text.endswith(" recover_majority")
        assert (await recover(operator, survivor)).loss.startswith(loss)
        assert (await recover(operator, survivor)).already

        await pair.end(survivor, power=True)
        await pair.up(survivor)
        assert verdict(await operator.poll()).instruction.kind == "recover"
        await recover(operator, survivor)
        end = await send(pair, "after")

        for name in (*LOST_NAMESERVERS, lost):
            await pair.up(name)
        await trio.sleep(15)
        view = await operator.poll()
        assert pair.master_name() == survivor
        assert view.replicas[f"{lost}:10911"].state == PairState.DETACHED
        assert view.replicas[f"{lost}:10911"].log_end == lost_end
        assert "declared lost" in verdict(view).instruction.text
        assert "declared lost" in await operator.send_action(lost, "promote")
        assert not any(one.registered for one in pair.parts(lost).registrar.statuses)

        await pair.end(lost, power=True)
        pair.node(lost).disk.put_in(None)
        await pair.up(lost)
        await trio.sleep(20)
        assert verdict(await operator.poll()).is_healthy
        assert pair.serving_stores()[NAME].confirm_offset >= end

    simulate(0, scenario)
