"""The metrics and the console show what a third replica does."""

from types import SimpleNamespace

import pytest
import trio

from broker_trio.broker.metrics.pair_samples import pair_samples
from broker_trio.cli.pair.status import _row, failover_lines
from broker_trio.console.pages.cluster import _card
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


def test_console_has_a_box_for_a_learner_that_is_well_or_away():
    async def list_boxes(run):
        await trio.sleep(5)
        card = _card(SimpleNamespace(brokers=[]), await run.base.operator.poll())
        return card.level, [(box.role, box.level) for box in card.replicas]

    async def script(run):
        members = [("master", "ok"), ("slave", "ok")]
        assert await list_boxes(run) == ("ok", [*members, ("learner", "ok")])
        await run.kill(LEARNER)
        assert await list_boxes(run) == ("warn", [*members, ("no response", "fail")])

    play(script)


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
