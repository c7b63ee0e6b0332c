"""A pair's tables on their way to the slave: what changed goes, and no more."""

from types import SimpleNamespace

import pytest

from broker_trio.broker.pair.stream.table_sync import (
    PART_ENTRIES,
    Outbox,
    TableInbox,
    Tables,
    contribution,
)
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.store.queues.deletions import Deletions
from tests.unit.broker.fakes import Tables as Fakes
from tests.unit.broker.fakes import make_offsets
from tests.unit.broker.pair.stream.table_frames import parts


def tables() -> Tables:
    """The tables of one broker over a log that stands still."""
    fakes = Fakes().load()
    offsets = make_offsets(fakes.disk, fakes.clock)
    positions: dict[int, int] = {}
    delays = SimpleNamespace(
        offsets=lambda: dict(positions), adopt=lambda reported, _end: positions.update(reported)
    )
    removal = SimpleNamespace(list_deleted_topics=dict, keep_masters_deletions=lambda _topics: None)
    queues = SimpleNamespace(deletions=Deletions(), removal=removal)
    store = SimpleNamespace(log=SimpleNamespace(max_offset=7), queues=queues)
    return Tables(fakes.topics, fakes.groups, offsets, delays, store, whole=[fakes.groups.modes])


@pytest.fixture
def master() -> Tables:
    found = tables()
    found.topics.put_many(TopicConfig(f"T{number}") for number in range(2 * PART_ENTRIES))
    for number in range(2 * PART_ENTRIES):
        found.offsets.commit("G", f"T{number}", 0, 1)
    return found


def test_one_change_is_one_entry_regardless_of_table_size(master):
    outbox = Outbox(master, wake=None)
    assert len(parts(outbox.collect())) > 2 * 2
    assert parts(outbox.collect()) == []
    master.topics.put(TopicConfig("new"))
    master.topics.delete("T0")
    master.groups.put(SubscriptionGroupConfig("G2"))
    master.offsets.commit("G", "T5", 3, 9)
    topics, groups, tallies, offsets = parts(outbox.collect())
    assert (list(topics.put), topics.delete, topics.full) == (["new"], ["T0"], False)
    assert sorted(groups.put) == ["", "G2"]
    assert offsets.put == {"T5@G": {"0": 1, "3": 9}}
    assert list(tallies.put) == ["T5@G"]
    outbox.close()
    tables = (master.topics, master.groups, master.offsets.stored)
    assert [len(one.watched) for one in tables] == [1] * 3


def test_delay_offsets_come_with_a_log_end_that_covers_their_deliveries(master):
    """A message is delivered while the other tables are sent. With the earlier log end the slave
    would count it as delivered without having it."""
    frames = Outbox(master, wake=None).collect()
    next(frames)
    master.delays.adopt({1: 1}, 0)
    master.store.log.max_offset = 300
    delays = parts(frames)[-1]
    assert (delays.put, delays.log_end) == ({"1": 1}, 300)


def test_slave_gets_a_consistent_snapshot_of_the_master(master):
    """What changes while the parts leave comes with the next ones; what is gone goes."""
    slave = tables()
    slave.topics.put(TopicConfig("old"))
    slave.offsets.commit("G", "old", 0, 1)
    outbox, inbox = Outbox(master, wake=None), TableInbox(slave)
    frames = outbox.collect()
    expected = dict(master.topics.table)
    reported = parts([next(frames)])
    master.topics.put(TopicConfig("late"))
    for part in [*reported, *parts(frames)]:
        inbox.take(part)
    assert slave.topics.table == expected
    for part in parts(outbox.collect()):
        inbox.take(part)
    assert slave.topics.table == master.topics.table
    assert slave.topics.data_version == master.topics.data_version
    assert slave.offsets.table == master.offsets.table
    assert slave.offsets.entries == master.offsets.entries
    assert inbox.gone == {"old": 7}


def test_returning_slave_reports_its_offsets_as_of_the_request(master):
    """Its offsets are copied at once, though they leave one part after the other."""
    before = {key: dict(queues) for key, queues in master.offsets.table.items()}
    frames = contribution(master)
    master.offsets.commit("G", "T1", 0, 99)
    put = {key: entry for part in parts(frames) for key, entry in part.put.items()}
    assert put == {key: {"0": 1} for key in before}
