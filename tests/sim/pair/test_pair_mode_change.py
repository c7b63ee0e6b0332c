"""A pair is restarted with another `replication.mode`."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.wire.integrity import DamageFinding
from tests.simulated import simulated
from tests.simulator.cluster.pair import BROKERS, TWO_DISKS, Pair
from tests.simulator.cluster.pair_operator import Operator
from tests.simulator.cluster.producer import SimProducer

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("takeover", ["manual", "auto"])]


async def restart_in_mode(world, *, takeover, before, after):
    pair = Pair(world, TWO_DISKS)
    for settings in pair.settings.values():
        settings.update(takeover=takeover, mode=before)
    await pair.wait_healthy()
    for name in reversed(BROKERS):
        pair.settings[name].update(mode=after, restore_after_ms=4_000)
        await pair.stop(name)
        await pair.wait_healthy()
    await trio.sleep(1.5)
    return pair


def list_copies(pair):
    return [pair.kept(name).established.min for name in BROKERS]


@simulated(1)
async def test_pair_becomes_synchronous_by_itself_and_is_not_healthy_before(world, takeover):
    pair = await restart_in_mode(world, takeover=takeover, before="async", after="sync")
    operator = Operator(pair)
    earlier = set(pair.watch.records)
    view = await operator.poll()
    meanwhile = verdict(view)
    producer = SimProducer(pair, "producer", "t")
    producer.go(10_000)
    await trio.sleep(6)
    producer.halt()
    await producer.done()

    assert list_copies(pair) == [2, 2]
    assert len(set(pair.watch.records) - earlier) == 1, "it must not pass through a degrade"
    assert pair.history.sent[-1].outcome.name == "ACKED"
    assert verdict(await operator.poll()).is_healthy
    assert not meanwhile.is_healthy
    assert meanwhile.instruction.kind == "apply"
    assert "degrade" not in meanwhile.instruction.text + meanwhile.instruction.command


@simulated(1)
async def test_pair_becomes_asynchronous_by_the_command_that_its_status_names(world, takeover):
    pair = await restart_in_mode(world, takeover=takeover, before="sync", after="async")
    operator = Operator(pair)
    await trio.sleep(6)
    assert list_copies(pair) == [2, 2]
    found = verdict(await operator.poll())
    assert not found.is_healthy
    assert found.instruction.command == f"broker-trio degrade {found.master}"

    await operator.send_action(pair.master_name(), "degrade")
    await trio.sleep(8)
    assert list_copies(pair) == [1, 1]
    assert verdict(await operator.poll()).is_healthy


@simulated(1)
async def test_damaged_pair_is_sent_to_verify_before_its_new_mode_applies(world, takeover):
    pair = await restart_in_mode(world, takeover=takeover, before="sync", after="async")
    view = await Operator(pair).poll()
    assert verdict(view).instruction.kind == "apply"
    finding = DamageFinding(outcome="damaged", path="commitlog/0", problem="a wrong checksum")
    report = pair.parts(pair.master_name()).store.integrity.report()
    reports = dict.fromkeys(view.replicas, replace(report, damaged=(finding,)))
    assert verdict(view._replace(integrity=reports)).instruction.kind == "verify"
