"""`ledger read` misses no acknowledged message, however soon after a failover it runs."""

import random

import pytest

from broker_trio.model.pair import PairState
from broker_trio.ops.ledger.file import open_ledger
from broker_trio.ops.ledger.read import LedgerReader
from broker_trio.ops.ledger.through_client import LedgerTopicSource
from broker_trio.sim.clock import SimClock
from broker_trio.sim.disk import SimDisk
from tests.sim.clients import client
from tests.sim.damage.damage_steps import on_rig
from tests.simulator.scenarios.damage.hosts import BROKER
from tests.simulator.scenarios.mixed.steps import TOPIC
from tests.waiting import until

pytestmark = pytest.mark.medium


@on_rig(has_learner=True)
async def test_reading_waits_for_the_messages_that_the_new_master_has_inherited(rig):
    await rig.send(4)
    await rig.client.send(TOPIC, b"the slave has it, but does not know that it is confirmed")
    master, slave, _ = rig.cluster.order_hosts(BROKER)
    await rig.hosts.stop(master, how="power")
    file = await open_ledger(SimDisk(random.Random(1)), "read.cbor")
    replica = rig.cluster.parts(slave).pairing.replica
    await until(lambda: replica.status().state is PairState.MASTER)
    # A new client has no route to the former master, whose timeouts would outlast the window.
    async with client(rig.cluster, "reader") as mq:
        reader = LedgerReader(file, LedgerTopicSource(mq, TOPIC), SimClock(), "r1", TOPIC)
        await reader.run()
    file.close()
    assert (reader.progress.messages, reader.progress.incomplete) == (5, 0)
