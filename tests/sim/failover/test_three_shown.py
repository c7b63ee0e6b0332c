"""The metrics and `pair status` show what a third replica does."""

import pytest
import trio

from broker_trio.broker.metrics.pair_samples import pair_samples
from broker_trio.cli.pair.status import _nameserver_rows, _row, failover_lines
from broker_trio.client.admin.pairs.plans import plan_force
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.metrics.collector import sample
from tests.sim.damage.damage_steps import on_rig
from tests.sim.failover.three_replicas import play
from tests.simulator.cluster.pair import LEARNER
from tests.simulator.cluster.pair_operator import RISK
from tests.simulator.scenarios.damage.hosts import BROKER
from tests.simulator.scenarios.failover.run import MASTER, NAMESERVERS, SLAVE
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
        shown = "\n".join(failover_lines(view, ""))
        assert "pair/1 would replace its slave with a learner, but the slave acknowledges" in shown
        assert "  pair/3 is the learner, and takes" in shown
        assert len({_row(*replica)[3] for replica in view.replicas.items()}) == 1, "one epoch"
        await run.kill(SLAVE)
        await members_are(run, MASTER, LEARNER)
        await run.kill(MASTER)
        await run.serves(LEARNER)
        assert failover_lines(await run.base.operator.poll(), "")[0] == "automatic failover: on"

    play(script)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "survivor", "reason"),
    [
        (lambda run: run.freeze(SLAVE), "pair/3", "has copied the master's whole log"),
        (lambda run: run.cut(SLAVE, MASTER), "pair/2", "was in sync until the master dropped it"),
    ],
)
def test_a_master_lost_amid_a_replacement_leaves_a_command_and_its_loss(fault, survivor, reason):
    async def script(run):
        run.watch.has_operator = True
        operator = run.base.operator
        fault(run)
        record = await run.proposal(MASTER)
        await run.kill(MASTER)
        for name in NAMESERVERS:
            await run.deliver(record, name)
        await run.refuses()
        view = await operator.poll()
        assert {row[3] for row in _nameserver_rows(view)} == {"1 of the 2 needed"}
        advice = verdict(view).instruction
        loss = f"no acknowledged message, since {survivor} {reason}"
        assert f"`broker-trio promote {survivor} --accept-loss --reason TEXT`" in advice.text
        assert f"which loses {loss}" in advice.text
        assert not advice.command, "the master may only be restarting"
        assert plan_force(view, view.find(survivor), RISK).loss == loss
        run.thaw(SLAVE)

    play(script)
