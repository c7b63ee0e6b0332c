"""A broker forgets the offsets of short-lived groups, but none that its slave could bring back."""

import pytest
import trio

from broker_trio.broker.groups import deleted_keys
from broker_trio.model.codes import RequestCode
from tests.sim.admin_calls import create
from tests.sim.auto_pair import AutoPair
from tests.sim.clients import TOPIC
from tests.sim.pair.changing_pair import DELETE, RefusingPair, ask, commit, offset_of, start_pair
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster
from tests.waiting import until

pytestmark = pytest.mark.medium


KEPT = 2
GROUPS = [f"visitor-{number}" for number in range(6)]


@pytest.fixture(autouse=True)
def keeps_few(monkeypatch):
    monkeypatch.setattr(deleted_keys, "KEPT", KEPT)


async def start_groups(pair):
    for group in GROUPS:
        pair.parts("a").groups.find_or_create(group)
        await ask(pair, commit(group, 3))


async def delete_groups(cluster, groups, at="a"):
    for group in groups:
        fields = {"groupName": group, "cleanOffset": True}
        await ask(cluster, (RequestCode.DELETE_SUBSCRIPTIONGROUP, fields), at)
        await trio.sleep(0.2)


def list_remembered(parts):
    return sorted(key.removeprefix(f"{TOPIC}@") for key in parts.offsets.generations)


@pytest.mark.parametrize("mode", ["sync", "async"])
@simulated(1)
async def test_both_replicas_keep_only_the_newest_deletions(world, mode):
    pair = await start_pair(world, mode=mode)
    await start_groups(pair)
    await delete_groups(pair, GROUPS)
    await trio.sleep(6)
    for name in "ab":
        assert list_remembered(pair.parts(name)) == GROUPS[-KEPT:]
        assert b"visitor-0" not in pair.node(name).disk.read(pair.parts(name).offsets.file.path)


@pytest.mark.parametrize(
    ("kind", "mode"), [(AutoPair, "sync"), (AutoPair, "async"), (RefusingPair, "sync")]
)
@simulated(1)
async def test_returning_slave_brings_no_deleted_offset_back(world, kind, mode):
    pair = await start_pair(world, kind, mode)
    await start_groups(pair)
    await trio.sleep(1)
    await pair.stop("b")
    await delete_groups(pair, GROUPS)
    assert list_remembered(pair.parts("a")) == GROUPS
    await pair.up("b")
    await until(lambda: offset_of(pair.parts("b"), GROUPS[0]) == -1)
    assert [offset_of(pair.parts("a"), group) for group in GROUPS] == [-1] * len(GROUPS)


@simulated(1)
async def test_single_broker_keeps_only_the_newest_deletions(world):
    cluster = SimCluster(world, brokers=1)
    await cluster.start()
    (name,) = cluster.broker_names
    parts = cluster.parts(name)
    for group in GROUPS:
        parts.offsets.commit(group, TOPIC, 0, 0)
    await delete_groups(cluster, GROUPS, at=name)
    assert list_remembered(parts) == GROUPS[-KEPT:]


@simulated(1)
async def test_slave_drops_the_counters_of_what_its_master_has_deleted(world):
    pair = await start_pair(world)
    slave = pair.parts("b").stats
    slave.topic(TOPIC).puts += 1  # as if it had been the master
    slave.got(TOPIC, "saved", 1, 10)
    slave.got("other", "g", 1, 10)
    slave.got("other", "saved", 1, 10)
    await delete_groups(pair, ["g"])
    await ask(pair, DELETE)
    assert (TOPIC in slave.topics, list(slave.groups)) == (False, ["other@saved"])


@simulated(1)
async def test_deleted_topic_that_never_had_a_message_leaves_no_next_offset(world):
    pair = await start_pair(world)
    await create(pair, topic="empty")
    queues = [pair.parts(name).store.queues for name in "ab"]
    assert [one.next_offset("empty", 0) for one in queues] == [0, 0]
    await ask(pair, (RequestCode.DELETE_TOPIC_IN_BROKER, {"topic": "empty"}))
    assert ["empty" in one._next.topics for one in queues] == [False, False]
