"""What a pair's streams promise, case by case: divergence, refusals, codes, tables, late slaves."""

import msgspec
import pytest
import trio

from broker_trio.broker.counters import TopicStats
from broker_trio.broker.pair.acks import AckOutcome
from broker_trio.broker.pair.stream import slave as slave_module
from broker_trio.broker.pair.stream.limits import Streaming
from broker_trio.broker.pair.stream.log_stream import CONFIRM_S
from broker_trio.broker.produce.admission import SendTarget
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.sim.world import World
from tests.sim.replication.replication_rig import IDS, Rig, assert_identical, burst, pair, sending
from tests.sim.store.store_workload import ASYNC, SYNC, Workload, draft, files
from tests.simulated import simulated
from tests.simulator.checkers.stored import check_all
from tests.simulator.cluster.pair_closing import bytes_of
from tests.waiting import until

pytestmark = pytest.mark.medium


# -- who comes back --------------------------------------------------------------------------------


@pytest.mark.parametrize("config", [ASYNC, SYNC], ids=["memory", "disk"])
@simulated(1)
async def test_a_returning_master_saves_its_tail_and_follows(world: World, config) -> None:
    """What only it had is in the side file, byte for byte; then its log is the new master's."""
    rig, master, slave = await pair(world, config, least=1)
    burst(rig, "a", 1, 20)
    await rig.wait_caught_up()
    world.network.cut("a", "b")
    kept = slave.store.log.max_offset
    lost = burst(rig, "a", 2, 10)
    await master.store.wait_flushed(master.store.log.max_offset)
    tail = await bytes_of(master.store, kept, master.store.log.max_offset)
    rig.kill("a")
    for one in rig.journal.sent[-lost:]:
        one.acknowledged = False  # an asynchronous pair: within the lag
    await slave.role.own(slave.replication, (IDS["a"], IDS["b"]), 1)
    burst(rig, "b", 3, 15)
    world.network.heal_all()
    old = await rig.up("a")
    old.role.promise(slave.role.epoch)
    await rig.wait_caught_up(follower="a", leader="b")
    await assert_identical(old.store, slave.store, slave.store.log.max_offset)
    names = world.nodes["a"].disk.list("divergent")
    assert names == [f"{kept:020d}-{kept + len(tail):020d}.log"]
    assert world.nodes["a"].disk.read(f"divergent/{names[0]}") == tail
    assert old.replication.stats.cut_bytes == len(tail)
    gone = {
        one.name
        for one in rig.journal.sent
        if kept <= one.at.physical_offset and one.name.startswith("a2.")
    }
    rig.journal.sent = [one for one in rig.journal.sent if one.name not in gone]
    await trio.sleep(1.1)
    await check_all(old.store, rig.journal)
    assert old.role.epochs == slave.role.epochs


@simulated(3)
async def test_rewritten_tail_is_not_visible_by_its_old_position(
    world: World,
) -> None:
    """pair_power, seed 47: a slave's log was cut and grew again, power failed within the second
    until the next save; its start looked for records at an offset in the middle of one."""
    rig, master, slave = await pair(world, least=1)
    burst(rig, "a", 1, 20)
    await rig.wait_caught_up()
    world.network.cut("a", "b")
    kept, lost = slave.store.log.max_offset, burst(rig, "a", 2, 10)
    await trio.sleep(1.1)  # what readers see is written down: up to an offset in this tail
    assert master.replication.confirmed.offset > kept
    rig.kill("a")
    del rig.journal.sent[-lost:]
    await slave.role.own(slave.replication, (IDS["a"], IDS["b"]), 1)
    burst(rig, "b", 3, 15)
    world.network.heal_all()
    old = await rig.up("a")
    old.role.promise(slave.role.epoch)
    await rig.wait_caught_up(follower="a", leader="b")
    rig.kill("a", power=True)  # before it is written down again
    world.network.cut("a", "b")
    again = await rig.up("a")
    assert again.store.log.max_offset > kept >= again.store.confirm_offset
    world.network.heal_all()
    burst(rig, "b", 4, 5)
    await rig.wait_caught_up(follower="a", leader="b")
    await trio.sleep(1.1)
    await assert_identical(again.store, slave.store, slave.store.log.max_offset)
    await check_all(again.store, rig.journal)


@simulated(1)
async def test_stopping_replica_stops_following(world: World) -> None:
    """What readers see was written down: a log that was cut and grew behind it would show at the
    next start what nobody confirmed."""
    rig, _, slave = await pair(world, least=1)
    burst(rig, "a", 1, 20)
    await rig.wait_caught_up()
    world.network.cut("a", "b")
    burst(rig, "a", 2, 10)
    await trio.sleep(1.1)
    rig.kill("a")
    await slave.role.own(slave.replication, (IDS["a"], IDS["b"]), 1)
    burst(rig, "b", 3, 15)
    old = await rig.up("a")
    old.role.promise(slave.role.epoch)
    end = old.store.log.max_offset
    await old.replication.close()
    old.replication.slave.let_go()  # a record that was on its way held the log, too
    world.network.heal_all()
    await trio.sleep(10)
    assert old.replication.stats.attached == 0
    assert old.store.log.max_offset == end == old.replication.confirmed.offset


@simulated(1)
async def test_held_replica_does_not_try_the_next_peer(world: World) -> None:
    """This includes the pause between two peers: the log must not move while a record is made."""
    rig = Rig(world, names="abc")
    slave = (await rig.up("b")).replication.slave
    for _ in range(8):
        await trio.sleep(3.3)
        await slave.hold()
        tried = slave._stats.failed_attempts
        await trio.sleep(10)
        assert slave._stats.failed_attempts == tried
        slave.let_go()


@simulated(2)
async def test_a_new_slave_begins_where_the_master_still_has_it(world: World) -> None:
    """Expired segments are nobody's: the copy begins with the first that is kept."""
    config = msgspec.structs.replace(SYNC, retention_hours=0, disk_used_ratio_delete=0.0,
                                     retention_interval_ms=50)  # fmt: skip
    rig = Rig(world, config)
    rig.first_record(least=1)
    master = await rig.up("a")
    for seed in range(8):
        burst(rig, "a", seed, 20)
        await trio.sleep(0.3)
    begin = master.store.log.min_offset
    assert begin > 0
    slave = await rig.up("b")
    await rig.wait_caught_up()
    assert slave.store.log.min_offset >= begin
    await assert_identical(master.store, slave.store, master.store.log.max_offset)


@simulated(3)
async def test_catch_up_is_rate_limited_and_sends_continue(world: World) -> None:
    """A slave far behind gets its share of bandwidth; sends are answered all the while."""
    slow = Streaming(chunk_bytes=700, catch_up_bytes_per_s=20_000, caught_up_bytes=2_000)
    rig = Rig(world, ASYNC, streaming=slow)
    rig.first_record(least=1)
    master = await rig.up("a")
    for seed in range(4):
        burst(rig, "a", seed, 20)
    size, begun = master.store.log.max_offset, trio.current_time()
    slave = await rig.up("b")
    await trio.sleep(0.5)
    assert slave.replication.lag.bytes > 0 < slave.replication.lag.messages
    assert slave.replication.lag.ms > 0
    burst(rig, "a", 9)
    assert rig.outcomes.outcomes[AckOutcome.OK] == len(rig.journal.sent)
    await rig.wait_caught_up(within_s=60)
    assert trio.current_time() - begun > size / 20_000 * 0.8
    assert slave.replication.lag.bytes == slave.replication.lag.messages == 0


@simulated(3)
async def test_copy_in_blocks_gives_the_masters_files_despite_a_kill(world: World) -> None:
    rig = Rig(world, SYNC, streaming=Streaming(chunk_bytes=700))
    rig.first_record(least=1)
    master = await rig.up("a")
    burst(rig, "a", 1, 30)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(slave_module, "BLOCK_BYTES", 3_000)
        patch.setattr(slave_module, "UNDISPATCHED_BYTES_MAX", 6_000)
        patch.setattr("broker_trio.store.log.commit_log.BULK_BYTES", 500)
        slave = await rig.up("b")
        await until(lambda: slave.store.log.max_offset >= 10_000, pause_s=0.001)
        assert slave.store.log.max_offset < master.store.log.max_offset
        rig.kill("b")
        await world.nodes["b"].stopped()
        slave = await rig.up("b")
        await rig.wait_caught_up()
    await trio.sleep(3)
    await check_all(slave.store, rig.journal)
    for directory in ("consumequeue", "index"):
        assert files(world.nodes["b"].disk, directory) == files(world.nodes["a"].disk, directory)


# -- responses ------------------------------------------------------------------------------------


@simulated(4)
async def test_without_a_slave_11_and_then_refused_before_the_append(world: World) -> None:
    """Never a silent OK; after the timeout no invisible tail grows; all is well when it is back."""
    rig, master, _ = await pair(world)
    rig.kill("b")
    await trio.sleep(0.1)
    count = burst(rig, "a", 1)
    await trio.sleep(2.5)
    assert rig.outcomes.outcomes[AckOutcome.OK] == 0 == len(rig.outcomes.refused)
    end = master.store.log.max_offset
    assert master.store.confirm_offset < end
    await trio.sleep(1.0)
    assert rig.outcomes.outcomes[AckOutcome.NO_SLAVE] == count
    burst(rig, "a", 2)
    assert "SLAVE_NOT_AVAILABLE" in rig.outcomes.refused[0]
    assert "broker-trio degrade" in rig.outcomes.refused[0]
    assert master.store.log.max_offset == end, "nothing may be appended that nobody copies"
    await rig.up("b")
    await rig.wait_caught_up()
    assert master.store.confirm_offset == end
    count = burst(rig, "a", 3)
    await trio.sleep(0.5)
    assert rig.outcomes.outcomes[AckOutcome.OK] == count


@simulated(5)
async def test_a_slave_that_does_not_answer_in_time_is_12(world: World) -> None:
    """The message is stored, and the sender knows that it knows no more."""
    rig, master, _ = await pair(world)
    world.network.stall("a", "b", 4.0)
    count = burst(rig, "a", 1)
    await trio.sleep(3.1)
    late = rig.outcomes.outcomes[AckOutcome.SLAVE_LATE] + rig.outcomes.outcomes[AckOutcome.NO_SLAVE]
    assert late == count
    await rig.wait_caught_up()
    assert master.store.confirm_offset == master.store.log.max_offset
    count = burst(rig, "a", 2)
    await trio.sleep(0.5)
    assert rig.outcomes.outcomes[AckOutcome.OK] == count


@simulated(6)
async def test_the_own_disk_is_late_is_10(world: World) -> None:
    """The slave has it on disk, this broker does not know whether its own has."""
    rig, _, _ = await pair(world)
    world.nodes["a"].disk.slow = 3_000.0
    count = burst(rig, "a", 1)
    await trio.sleep(4.0)
    assert rig.outcomes.outcomes[AckOutcome.NOT_FLUSHED] == count


@simulated(7)
async def test_consumers_see_only_confirmed_messages(world: World) -> None:
    """This holds for reads by queue and by position, and after a restart."""
    rig, master, _ = await pair(world)
    burst(rig, "a", 1)
    await rig.wait_caught_up()
    await trio.sleep(0.2)
    world.network.cut("a", "b")
    seen = {(one.topic, one.queue_id): one.max_offset for one in master.store.queues}
    position = master.store.log.max_offset
    burst(rig, "a", 2)
    await master.store.wait_flushed(master.store.log.max_offset)
    for (topic, queue_id), end in seen.items():
        assert master.store.queues.max_offset(topic, queue_id) == end
    assert await master.store.reader.record_at(position) is None
    rig.kill("a")
    again = await rig.up("a")  # recovery dispatches all that is in the log
    assert again.store.log.max_offset > position
    assert again.store.confirm_offset <= position
    assert await again.store.reader.record_at(position) is None


@simulated(8)
async def test_a_lone_response_needs_the_lease_again(world: World) -> None:
    """Rule 6: what was appended with a lease is answered 12 where the lease is gone."""
    rig, master, _ = await pair(world, ASYNC, least=1)
    master.role.lease = False
    burst(rig, "a", 1)
    assert rig.outcomes.refused == ["no master, or no lease"] * 3
    master.role.lease = True
    workload = Workload(2, rig.journal)
    for sent in workload.burst(master.store):
        for end, tell in sent:
            master.replication.acks.wait(end, lambda got, tell=tell: rig.outcomes.hear(tell, got))
    master.role.lease = False  # runs out between the append and the response
    master.store.write_out()
    assert rig.outcomes.outcomes[AckOutcome.SLAVE_LATE] == len(rig.journal.sent) > 0


@simulated(9)
async def test_a_slave_takes_no_writes(world: World) -> None:
    """Whoever asks."""
    _, _, slave = await pair(world)
    for target in (None, SendTarget(TopicConfig("orders"), TopicStats())):
        with pytest.raises(Refused):
            slave.admission.admit(target, 1, 10)


# -- tables ----------------------------------------------------------------------------------------


@simulated(10)
async def test_tables_follow_within_a_second(world: World) -> None:
    """Topics, groups, what is barred, offsets: changed, reset and deleted."""
    rig, master, slave = await pair(world, least=1)
    burst(rig, "a", 1, 20)
    master.topics.put(TopicConfig("T1", 4, 4))
    master.groups.put(SubscriptionGroupConfig("G1"))
    master.groups.put(SubscriptionGroupConfig("G2"))
    master.groups.set_may_read("G1", "T1", readable=False)
    master.offsets.commit("G1", "orders", 0, 2)
    await trio.sleep(1.0)
    assert slave.topics.table == master.topics.table
    assert slave.groups.table == master.groups.table
    assert slave.groups.forbidden == master.groups.forbidden
    assert slave.offsets.table == master.offsets.table
    assert slave.topics.data_version == master.topics.data_version
    master.topics.delete("T1")
    master.groups.delete("G2")
    master.offsets.reset("G1", "orders", 0, 1)
    master.offsets.delete_group("G3")
    await trio.sleep(1.0)
    assert slave.topics.table == master.topics.table
    assert slave.groups.table == master.groups.table
    assert slave.offsets.query("G1", "orders", 0) == 1
    assert slave.offsets.generations == {"orders@G1": 100_000_001}


@simulated(11)
async def test_offsets_that_a_slave_took_alone_come_back(world: World) -> None:
    """The further offset counts, up to the queue's end, unless the group was reset meanwhile."""
    rig, master, slave = await pair(world, least=1)
    burst(rig, "a", 1, 40)
    for server in (master, slave):
        for queue in range(3):
            server.topics.put(TopicConfig("orders", 8, 8))
            server.groups.put(SubscriptionGroupConfig("G"))
            server.offsets.commit("G", "orders", queue, 1)
        server.offsets.commit("G4", "orders", 0, 1)
    await rig.wait_caught_up()
    await trio.sleep(1.2)
    end = master.store.queues.max_offset("orders", 0)
    assert end > 4
    world.network.cut("a", "b")
    slave.offsets.commit("G", "orders", 0, 4)
    slave.offsets.commit("G", "orders", 1, 1_000)
    slave.offsets.commit("G", "orders", 7_000, 3)
    slave.offsets.commit("begun", "orders", 0, 3)
    master.offsets.delete_group("G4")
    master.offsets.reset("G", "orders", 2, 0)
    slave.offsets.commit("H", "orders", 2, 2)
    master.groups.put(SubscriptionGroupConfig("H"))
    await trio.sleep(12)
    world.network.heal_all()
    await rig.wait_caught_up()
    await trio.sleep(1.2)
    assert master.offsets.query("H", "orders", 2) == 2
    assert master.offsets.query("begun", "orders", 0) == 3, "the group began at the slave"
    assert master.offsets.query("G4", "orders", 0) == -1, "the group was deleted since"
    assert master.offsets.query("G", "orders", 0) == 1, "the group was reset since"
    assert master.offsets.query("G", "orders", 7_000) == -1
    assert slave.offsets.table == master.offsets.table


@simulated(12)
async def test_delay_levels_go_on_where_they_were(world: World) -> None:
    """A slave delivers nothing; as a master it goes on behind what was delivered."""
    rig, master, slave = await pair(world, least=1)
    for number in range(5):
        one = draft(f"d{number}", "orders", 0)
        one.properties += b"DELAY\x011\x02REAL_TOPIC\x01orders\x02REAL_QID\x010\x02"
        one.topic, one.queue_id = "SCHEDULE_TOPIC_XXXX", 0
        master.store.appender.append(one)
    master.store.write_out()
    await trio.sleep(4.0)
    assert master.schedule.offsets()[1] == 5
    assert slave.schedule.delivered == 0
    await rig.wait_caught_up()
    await trio.sleep(1.0)
    rig.kill("a")
    await slave.role.own(slave.replication, (IDS["b"],), 1)
    await trio.sleep(3.0)
    assert slave.schedule.offsets()[1] == 5
    assert slave.schedule.delivered == 0, "delivered by the old master, and known to be"


# -- the disk of a slave ---------------------------------------------------------------------------


@simulated(13)
async def test_a_full_disk_stops_a_slave_until_there_is_room(world: World) -> None:
    """It neither dies nor skips a byte."""
    rig, master, slave = await pair(world, least=1)
    disk = world.nodes["b"].disk
    disk.capacity_bytes = disk._used_bytes + 2_000
    burst(rig, "a", 1, 30)
    await trio.sleep(5.0)
    assert slave.store.log.max_offset < master.store.log.max_offset
    assert "disk is full" in slave.replication.slave.problems["a:10912"]
    disk.capacity_bytes = 1 << 40
    await rig.wait_caught_up()
    await assert_identical(master.store, slave.store, master.store.log.max_offset)


@simulated(14)
async def test_a_learner_follows_and_does_not_count(world: World) -> None:
    """Every slave beyond the member is one."""
    rig = Rig(world, SYNC, names="abc")
    rig.first_record(2)
    master = await rig.up("a")
    await rig.up("c")
    await rig.wait_caught_up(follower="c")
    count = burst(rig, "a", 1)
    await trio.sleep(3.5)
    assert rig.outcomes.outcomes[AckOutcome.OK] == 0, "a learner's copy does not count"
    assert rig.outcomes.outcomes[AckOutcome.NO_SLAVE] == count
    await rig.up("b")
    await rig.wait_caught_up()
    count = burst(rig, "a", 2)
    await trio.sleep(0.5)
    assert rig.outcomes.outcomes[AckOutcome.OK] == count
    assert len(master.replication.followers) == 2


@simulated(1)
async def test_writes_wait_for_the_ack_of_the_last_chunk_and_then_share_one(world: World) -> None:
    _, master, slave = await pair(world)
    world.network.set_delay("a", "b", (0.002, 0.002))
    await trio.sleep(1.0)
    (follower,) = master.replication.followers.table.values()
    writes_before = slave.store.stats.writes
    ends = []
    for name in "abcde":
        ends.append(master.store.appender.append(draft(name * 32)).next_physical_offset)
        master.store.write_out()
        assert follower.sent_offset == ends[0]  # The first left in this very task step.
    await trio.sleep(CONFIRM_S / 2)  # So it is the ack that lets the others go, and not a timer.
    assert (follower.sent_offset, slave.store.stats.writes) == (ends[-1], writes_before + 2)


@simulated(1)
async def test_distant_slave_gets_further_chunks_before_its_ack(world: World) -> None:
    _, master, _ = await pair(world)
    world.network.set_delay("a", "b", (0.2, 0.2))
    (follower,) = master.replication.followers.table.values()
    for name in "abc":
        await trio.sleep(0.02)
        end = master.store.appender.append(draft(name * 32)).next_physical_offset
        master.store.write_out()
        assert (follower.sent_offset, follower.written) == (end, 0)


@simulated(15)
async def test_a_slow_wire_delays_responses_and_loses_none(world: World) -> None:
    """Each is answered when its own bytes are there, whoever waits before or behind it."""
    rig, master, _ = await pair(world)
    world.network.set_delay("a", "b", (0.5, 0.5))
    async with sending(rig):
        await trio.sleep(2.0)
    await trio.sleep(2.0)
    assert rig.outcomes.outcomes[AckOutcome.OK] == len(rig.journal.sent) > 100
    assert master.replication.acks.waiting_count == 0
    waits = master.replication.acks.waits_s  # what the metric shows of them
    assert waits.count == len(rig.journal.sent)
    assert 0.5 < waits.total / waits.count < 1.5
