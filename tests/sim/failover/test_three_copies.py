"""Retention and reads from a slave follow the replicas that are in sync, whichever they are."""

import pytest
import trio

from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.wire.retention import HoldCause
from tests.sim.failover.three_replicas import play
from tests.simulator.cluster.pair import LEARNER
from tests.simulator.scenarios.failover.run import MASTER, SLAVE
from tests.simulator.scenarios.failover.three import members_are

pytestmark = pytest.mark.slow


async def list_slave_holds(run):
    holds = await run.pair.parts(MASTER).holds.list_all(is_master=True)
    return {hold.text: hold.offset for hold in holds if hold.cause is HoldCause.SLAVE}


def test_log_is_held_for_a_learner_that_is_behind():
    async def script(run):
        await run.serves(MASTER)
        run.hang(LEARNER)
        await trio.sleep(2)
        holds = await list_slave_holds(run)
        slave, learner = (f"replica {n} has not copied the next segment" for n in (2, 3))
        assert holds[learner] < holds[slave]

    play(script)


def test_replica_that_has_stepped_in_counts_as_the_second_copy():
    async def script(run):
        await run.kill(SLAVE)
        await members_are(run, MASTER, LEARNER)
        assert list(await list_slave_holds(run)) == ["replica 3 has not copied the next segment"]

    play(script)


def test_slow_consumer_is_sent_to_the_replica_that_is_in_sync():
    def suggest_replica(run):
        reads = run.pair.parts(MASTER).pairing.service
        return reads.reads_at(2, 1, SubscriptionGroupConfig(group_name="g"), loaded=False)

    async def script(run):
        await run.serves(MASTER)
        assert suggest_replica(run) == 2
        await run.kill(SLAVE)
        await members_are(run, MASTER, LEARNER)
        assert suggest_replica(run) == 3

    play(script)
