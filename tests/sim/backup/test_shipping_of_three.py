"""Of three replicas the two in sync ship, whichever they are, and the learner stays quiet."""

import pytest

from broker_trio.ops.backup.cluster_state import LeftToMembers
from broker_trio.sim.time import until
from tests.sim.backup.shipping_rig import Site
from tests.sim.failover.three_replicas import play
from tests.simulator.cluster.pair import LEARNER
from tests.simulator.scenarios.failover.run import MASTER, SLAVE
from tests.simulator.scenarios.failover.three import members_are

pytestmark = pytest.mark.medium

OVERDUE_S = 45


def test_replica_that_has_stepped_in_goes_on_with_the_backups():
    async def script(run):
        await run.serves(MASTER)
        hosts = Site(run.pair, (MASTER, SLAVE, LEARNER)).hosts
        for name in (LEARNER, SLAVE):
            await hosts[name].ship_once(OVERDUE_S)
        assert hosts[LEARNER].status.uploaded_bytes == 0
        first = hosts[SLAVE].status.newest
        with pytest.raises(LeftToMembers, match="pair/3 is the learner"):
            await hosts[LEARNER].ship_once()

        await run.kill(SLAVE)
        await members_are(run, MASTER, LEARNER)
        await run.up(SLAVE)
        assert await until(lambda: run.pair.follows(SLAVE), 10)
        for name in (SLAVE, LEARNER):
            await hosts[name].ship_once(OVERDUE_S)
        assert hosts[SLAVE].status.newest == first
        second = hosts[LEARNER].status.newest
        assert (second.lineage, second.end > first.end) == (first.lineage, True)

    play(script)
