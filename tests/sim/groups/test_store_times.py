"""Store times stay ahead after a clock was set back, and tools say so."""

import pytest
import trio

from broker_trio.client.admin.offsets import AtTime
from broker_trio.ops.actions.offsets import plan_reset
from broker_trio.ops.doctor.cluster_facts import BrokerSeen, ClusterSeen
from broker_trio.ops.doctor.judge import judge
from tests.sim.admin_calls import asking, create, reading
from tests.sim.clients import TOPIC, client, send, wall_clock
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster

HOUR_MS = 3_600_000


async def ask_reset_and_doctor(cluster: SimCluster) -> list[str]:
    async with client(cluster, "operator") as mq:
        plan = await plan_reset(asking(mq), "g", TOPIC, AtTime(wall_clock().wall_ms()))
        ((name, address),) = (await mq.admin.brokers.masters()).items()
        facts, _ = await mq.admin.hosts.facts(address, wall_clock().wall_ms)
    findings = judge(ClusterSeen([], [BrokerSeen(name, 0, address, {}, {}, facts)]))
    return [plan.text, str(findings)]


@pytest.mark.medium
@simulated(1)
async def test_reset_and_doctor_say_until_when_store_times_are_ahead(cluster: SimCluster) -> None:
    await create(cluster)
    await (await reading(cluster)).stop()
    cluster.node("b0").clock.step(8 * HOUR_MS)
    await send(cluster, ["ahead"])
    for text in await ask_reset_and_doctor(cluster):
        assert "store times" not in text
    cluster.node("b0").clock.step(-8 * HOUR_MS)
    await cluster.stop("b0")
    await cluster.up("b0")
    await trio.sleep(2)
    for text in await ask_reset_and_doctor(cluster):
        assert "store times are 7 h 59 min ahead of the clock: until 20" in text
