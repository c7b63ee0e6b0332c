"""`group why` finds the causes of gRPC consumers, which brokers know only through their proxy."""

import pytest
import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.ops.connection.run import ClusterTarget
from broker_trio.ops.diagnosis.causes import Diagnosis
from broker_trio.ops.diagnosis.diagnose import diagnose
from tests.simulator.scenarios.proxy import requests
from tests.unit.proxy.rig import OK

pytestmark = pytest.mark.rocketmq(proxies=1)


async def why(rig) -> Diagnosis:
    async with rig.mq.connect() as mq:
        cluster = Cluster(mq.session.calls, mq.session.nameservers)
        target = ClusterTarget(tuple(rig.mq.nameservers), 3.0)
        return await diagnose(cluster, target, "g", wall_ms=rig.mq.machines.wall_ms)


async def test_a_consumer_that_never_receives_is_not_healthy(rig):
    caller = await rig.caller()
    for name in "abc":
        await caller.send(name)
    await caller.telemetry(requests.consumer_settings("g", "t"))
    await trio.sleep(6)
    found = await why(rig)
    assert [(one.kind, one.level) for one in found.causes] == [("not_receiving", "fail")]
    assert found.summary.endswith("1 member online, a lag of 3 messages")


async def test_a_misspelt_topic_is_found_although_no_group_was_named(rig):
    await rig.mq.create_topic("orders")
    caller = await rig.caller()
    assert (await caller.status("QueryRoute", requests.route("ordres"))).code != OK
    (cause,) = (await why(rig)).causes
    assert cause.text == "topic ordres does not exist: is orders meant?"
    assert cause.evidence[-1].startswith("a client of the proxy at ")


async def test_a_consumer_that_never_acknowledges_is_failing(rig):
    async with rig.mq.connect() as mq:
        await mq.admin.groups.create("g", {"retry_max_times": 0})
    caller = await rig.caller()
    await caller.telemetry(requests.consumer_settings("g", "t"))
    await caller.send("m")
    assert await caller.receive(invisible_s=1)
    assert await caller.receive(poll_s=6) == []
    (cause,) = (await why(rig)).causes
    assert (cause.kind, cause.level) == ("dead_letters", "fail")
    assert cause.evidence[-1] == "not acknowledged in 1 attempts (1 of 1)"
