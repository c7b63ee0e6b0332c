"""The metrics and `pair status` show what a third replica does."""

import pytest
import trio

from broker_trio.broker.metrics.pair_samples import pair_samples
from broker_trio.cli.pair.status import _row, failover_lines
from broker_trio.metrics.collector import sample
from tests.sim.damage.damage_steps import on_rig
from tests.sim.failover.three_replicas import play
from tests.simulator.cluster.pair import LEARNER
from tests.simulator.scenarios.damage.hosts import BROKER
from tests.simulator.scenarios.failover.run import MASTER, SLAVE
from tests.simulator.scenarios.failover.three import members_are

pytestmark = pytest.mark.medium


@on_rig(has_learner=True)
async def test_master_reports_whether_its_learner_could_step_in(rig):
    def read_gauge(host):
        parts = rig.cluster.parts(host)
        now = rig.cluster.node(host).clock.monotonic()
        samples = list(pair_samples(parts.pairing, parts.store.log.max_offset, now, 0))
        return [value for value in (0, 1) if sample("brokertrio_learner_ready", value) in samples]

    await rig.send(4)
    master, slave, learner = rig.cluster.order_hosts(BROKER)
    assert [read_gauge(host) for host in (master, slave, learner)] == [[1], [], []]
    await rig.hosts.stop(learner, how="power")
    await trio.sleep(5)
    assert read_gauge(master) == [0]


def test_pair_status_shows_a_learner_as_no_fault_and_the_last_replica_as_automatic():
    async def script(run):
        await trio.sleep(5)
        view = await run.base.operator.poll()
        assert "  pair/3 is the learner, and takes" in "\n".join(failover_lines(view, ""))
        assert len({_row(*replica)[3] for replica in view.replicas.items()}) == 1, "one epoch"
        await run.kill(SLAVE)
        await members_are(run, MASTER, LEARNER)
        await run.kill(MASTER)
        await run.serves(LEARNER)
        assert failover_lines(await run.base.operator.poll(), "")[0] == "automatic failover: on"

    play(script)
