"""A pair records its switchovers and failovers, with who or what caused them."""

import pytest
from structlog.testing import capture_logs

from broker_trio.sim.simulate import simulate
from tests.simulator.cluster.cluster import sound
from tests.simulator.scenarios.failover.run import MASTER, SLAVE, Play, perform


def list_failovers(run, name):
    events = [line.decode_event() for line in run.pair.apps[name].recorder.files.lines]
    return sorted(event.text.partition(" of ")[0] for event in events if event.kind == "failover")


async def switch_over_and_fail_back(run):
    assert list_failovers(run, MASTER) == []
    await run.base.operator.switchover(MASTER)
    await run.stays(SLAVE, 3.0)
    assert list_failovers(run, SLAVE) == ["became the master"]
    await run.kill(SLAVE)
    await run.serves(MASTER)
    assert list_failovers(run, MASTER) == [
        "became the master",
        "took over: the master's process had died",
    ]


@pytest.mark.slow
def test_switchover_is_audited_with_before_and_after_and_a_failover_with_its_cause():
    with capture_logs() as lines:
        simulate(0, lambda world: perform(world, sound, [Play(switch_over_and_fail_back)]))
    line = next(one for one in lines if one.get("action", "").startswith("switchover of "))
    assert (line["event"], line["names"].partition(":")[0]) == ("audit.changed", "Broker")
    assert line["before"].startswith("state=slave epoch=")
    assert line["before"].split("epoch=")[1] != line["after"].split("epoch=")[1]
