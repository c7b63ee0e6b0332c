"""Replication and repair cover the tables that are declared for them."""

from broker_trio.broker.pair.stream.table_sync import Outbox
from broker_trio.broker.tables.catalogue import REPLICATED, TABLE_RANKS, TABLES
from broker_trio.store.queues.deletions import Deletions
from tests.unit.broker.pair.stream.table_frames import parts


def test_copies_of_each_repaired_table_can_be_compared():
    assert {path for path, table in TABLES.items() if table.repair} == TABLE_RANKS.keys()


def test_order_of_replication_stays_as_slaves_of_the_previous_release_know_it():
    names = [name for table in REPLICATED for name in table.streams]
    known = "losses settings topics groups modes tallies offsets returned delays deleted deletions"
    assert [name for name in names if name in known.split()] == known.split()


async def test_slave_is_sent_each_replicated_table(broker):
    broker.parts.offsets.commit("G", "T", 0, 0)
    broker.parts.loss_points.add("a test", {}, default_point=0)
    broker.store.queues.removal.apply_deletions(Deletions(floor=1, topics={"gone": 1}))
    sent = {part.table for part in parts(Outbox(broker.parts.tables, wake=None).collect())}
    assert {name for table in TABLES.values() for name in table.streams} == sent
