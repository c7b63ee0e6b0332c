"""What simulated pairs have found, each made as small as it could be."""

import msgspec
import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.client.admin.pairs.plans import plan_promote
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.addresses import NAMESERVER_PORT
from broker_trio.model.codes import RequestCode
from broker_trio.model.pair import (
    DurableState,
    Epoch,
    EpochRecord,
    MemberStatus,
    ReplicationLag,
    Risk,
)
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.frames.command import Command, Serialize
from tests.simulated import simulated
from tests.simulator.cluster.pair import NAME, ONE_CACHE, TWO_CACHES, TWO_DISKS, Pair
from tests.simulator.cluster.pair_operator import Operator
from tests.simulator.cluster.producer import SimProducer

A, B, NEW = "a" * 32, "b" * 32, "c" * 32
FIRST = Epoch(2, A)
BOTH = EpochRecord(epoch=FIRST, members=(A, B), min=2, floor=FIRST, prev=Epoch(1, A), start=0)

IN_SYNC = (ReplicationLag(replica_id=2, bytes=0, messages=0, ms=0, in_sync=True),)


def status(number: int, store_id: str, record: EpochRecord, **more: object) -> MemberStatus:
    """A replica that established an epoch record."""
    kept = more.pop("kept", None) or DurableState(
        store_id=store_id, established=record, promised=record.epoch
    )
    base = MemberStatus(broker_name=NAME, replica_id=number, address=f"h{number}:1", kept=kept)
    return msgspec.structs.replace(base, **more)


def seen(*replicas: MemberStatus, record: EpochRecord = BOTH) -> PairView:
    """Those, and three nameservers that hold the epoch record."""
    nameserver = MemberStatus(broker_name=NAME, is_nameserver=True, record=record)
    return PairView(
        NAME, {one.address: one for one in replicas},
        {f"ns{number}:1": nameserver for number in range(3)}, {}, 3,
    )  # fmt: skip


def test_a_replaced_disk_is_named_though_it_follows() -> None:
    """pair_other_disk, seed 0: the slave came back with an empty disk and followed as a learner.
    `pair status` reported ok, while every send was answered with 11 for ever."""
    master = status(1, A, BOTH, state="owner", follower=NEW, is_follower_caught_up=True)
    give_record = verdict(seen(master, status(2, NEW, BOTH, state="learner"))).instruction
    assert (give_record.kind, give_record.command) == ("degrade", "broker-trio degrade pair/1")
    assert "replaced disk" in give_record.text
    well = msgspec.structs.replace(master, follower=B, slaves=IN_SYNC)
    assert verdict(seen(well)).instruction.kind == "ok"


def test_a_promotion_that_its_slave_took_can_be_finished() -> None:
    """pair_eio, seed 3: a promoted slave died before its epoch record was in force; the old
    master had established that record meanwhile. The rerun was refused, because the other "held
    more".
    """
    lone = msgspec.structs.replace(BOTH, min=1)
    mine = EpochRecord(
        epoch=Epoch(3, B), members=(A, B), min=1, floor=Epoch(3, B), prev=FIRST, start=9, wait=True
    )
    kept = DurableState(store_id=B, established=lone, proposed=mine, promised=mine.epoch)
    promoted = status(2, B, lone, kept=kept, state="proposing", log_end=9)
    view = seen(status(1, A, mine, state="slave", log_end=9), promoted, record=mine)
    assert verdict(view).instruction.command == "broker-trio promote pair/2"
    assert not plan_promote(view, promoted).refused


def test_a_forced_record_is_finished_as_one() -> None:
    """pair_loss, seed 13: a forced promotion waited for its lease, and `pair status` reported
    to finish it by a plain `promote`, whose plan promised that nothing is lost."""
    degraded = EpochRecord(
        epoch=Epoch(3, A), members=(A,), min=1, floor=Epoch(3, A), prev=FIRST, start=9
    )
    forced = EpochRecord(
        epoch=Epoch(4, B), members=(B,), min=1, floor=Epoch(4, B), prev=FIRST, start=5, wait=True,
        risk=Risk("me", "a burnt", 1),
    )  # fmt: skip
    kept = DurableState(store_id=B, established=BOTH, proposed=forced, promised=forced.epoch)
    left = status(2, B, BOTH, kept=kept, state="proposing", log_end=5)
    give_record = verdict(seen(left, record=degraded)).instruction
    assert give_record.command == "broker-trio promote pair/2 --accept-loss"
    assert "add your --reason" in give_record.text
    assert plan_promote(seen(left, record=forced), left).refused


@pytest.mark.medium
@simulated(1)
async def test_slave_may_return_without_its_unflushed_tail(world: World) -> None:
    """pair_switchover, seed 11: its master took the shorter log for an old copy of the disk, and
    refused the slave for ever; but only acks of in-sync replicas are promises."""
    # ASYNC_FLUSH, async: the slave's machine loses power with a tail that it acked unflushed.
    pair = Pair(world, ONE_CACHE)
    await pair.wait_healthy()
    producer = SimProducer(pair, "p", "t", pause_s=0.0)
    producer.go(60)
    await producer.done()
    for _ in range(5):  # a power loss may happen to keep the whole tail
        pair.node("b1").disk.hang()
        producer.go(30)
        await producer.done()
        before = pair.apps["b1"].parts.store.log.max_offset
        pair.kill("b1", power=True)
        await pair.up("b1")
        lost = before - pair.apps["b1"].parts.store.recovered.truncated_to
        await pair.wait_healthy()
        if lost:
            break
    assert lost > 0


@pytest.mark.medium
@simulated(1)
async def test_delay_offsets_go_back_with_a_log_that_is_cut(world: World) -> None:
    """pair_eio, seed 74700848333383: a replica cut a tail with a delivered delayed message, and was
    promoted before its master's offsets applied. Its own offset skipped that message."""
    pair = Pair(world, ONE_CACHE)
    await pair.wait_healthy()
    producer = SimProducer(pair, "p", "t", pause_s=0.0, delays=(1,))
    producer.go(1)
    await producer.done()
    await trio.sleep(0.3)
    await pair.end("b1")
    await trio.sleep(5.0)  # the master delivers it alone, and saves its offset
    await pair.end("b0")
    await pair.up("b1")
    await Operator(pair).promote("b1")
    with capture_logs() as logs:
        await pair.up("b0")
        await pair.wait_healthy()
    events = [one["event"] for one in logs]
    assert events.index("schedule.rewound") < events.index("replica.cut")


@pytest.mark.medium
@simulated(1)
async def test_dropped_epoch_record_at_nameservers_is_superseded(world: World) -> None:
    """pair_kill, seed 2: the promoted slave dropped its proposal for the restarted master's. The
    nameservers had taken it, refused the master's epoch record below its floor, and showed
    no master until somebody made a new record by hand: the master makes it now."""
    # An epoch record of the other member that never came into force stands at all nameservers.
    pair = Pair(world, ONE_CACHE)
    operator = Operator(pair)
    await pair.wait_healthy()
    established, other = pair.kept("b0").established, pair.kept("b1").store_id
    for name in pair.nameserver_names:
        world.network.cut("b0", name)
    epoch = Epoch(established.epoch.counter + 1, other)
    record = EpochRecord(
        epoch=epoch,
        members=established.members,
        min=1,
        floor=epoch,
        prev=established.epoch,
        start=0,
    )
    await give_record(world, record, *pair.nameserver_names)
    await operator.send_action("b0", "promote", above=epoch.counter + 1)
    await until(lambda: pair.master_name() == "b0", every_s=0.1)
    world.network.heal_all()
    await trio.sleep(5.0)
    app = pair.nameserver_apps["ns0"]
    assert app.epoch_service.epoch_table.master_of(NAME) == pair.kept("b0").store_id
    assert pair.kept("b0").established.epoch.counter == epoch.counter + 3
    await pair.wait_healthy()


@pytest.mark.medium
@simulated(1)
async def test_a_fenced_slave_still_counts(world: World) -> None:
    """pair_mistakes, seed 24: fence and rejoin made the slave forget whom it followed; its acks
    counted no more until the stream broke, and `pair status` reported ok."""
    # The slave of a synchronous pair may own nothing for a moment, while its stream goes on.
    pair = Pair(world, TWO_DISKS)
    operator = Operator(pair)
    await pair.wait_healthy()
    before = pair.apps["b0"].parts.pairing.replication.stats.attached
    await operator.send_action("b1", "fence")
    assert pair.replica("b1").machine.state_now(trio.current_time()) == "fenced"
    assert pair.is_healthy()
    await operator.send_action("b1", "rejoin")
    assert pair.is_healthy()
    assert pair.apps["b0"].parts.pairing.replication.stats.attached == before


def test_slave_learns_that_it_is_not_in_sync() -> None:
    """Having caught up does not tell a follower whether its acks count."""
    master = status(1, A, BOTH, state="owner", follower=B, slaves=IN_SYNC)
    give_record = verdict(seen(master, status(2, B, BOTH, state="detached"))).instruction
    assert (give_record.kind, give_record.text) == (
        "wait",
        "pair/2 on h2 is replicating from pair/1 on h1 but not yet in sync: detached",
    )
    assert verdict(seen(master, status(2, B, BOTH, state="slave"))).instruction.kind == "ok"


@pytest.mark.medium
@simulated(1)
async def test_a_promoted_master_knows_the_topics_of_its_log(world: World) -> None:
    """pair_clock, seed 2: a topic was made a moment before a switchover. Its new master had the
    messages and not the topic, so nobody found them; and the old one dropped its queues for it."""
    # The slave has the messages of a topic, and not yet the topic.
    pair = Pair(world, ONE_CACHE)
    operator = Operator(pair)
    await pair.wait_healthy()
    producer = SimProducer(pair, "p", "t", pause_s=0.0)
    producer.go(40)
    await producer.done()
    await trio.sleep(1.0)
    ends = {q.queue_id: q.max_offset for q in pair.apps["b0"].parts.store.queues.queues_of("t")}
    pair.kill("b0")
    pair.apps["b1"].parts.topics.table.pop("t")
    await operator.promote("b1")
    await pair.node("b0").stopped()
    await until(lambda: pair.master_name() == "b1", every_s=0.1)
    assert pair.apps["b1"].parts.topics.get("t").read_queue_nums > max(ends)
    await pair.up("b0")
    await pair.wait_healthy()
    await trio.sleep(1.0)
    for name in pair.broker_names:
        queues = pair.apps[name].parts.store.queues.queues_of("t")
        assert {q.queue_id: (q.min_offset, q.max_offset) for q in queues} == {
            queue_id: (0, end) for queue_id, end in ends.items()
        }


@simulated(1)
async def test_nameserver_that_lost_its_records_does_not_pick_between_two_masters(
    world: World,
) -> None:
    """pair_rules, seed 5: a degraded master had two of three nameservers, of which one lost its
    disk. It read the master's epoch record and a higher one of the slave, proposed before, took the
    higher one and gave the slave a majority: a second master, without the messages of the first."""
    # Only nameservers: one holds a lone master's record, one a proposal that lacks what it has.
    pair = Pair(world, TWO_CACHES)
    for name in pair.nameserver_names:
        pair.begin(name)
        await pair.ready(name)
    lone = Epoch(3, A)
    degraded = EpochRecord(epoch=lone, members=(A,), min=1, floor=lone, prev=FIRST, start=9)
    behind = EpochRecord(epoch=Epoch(4, B), members=(A, B), min=2, floor=FIRST, prev=FIRST, start=5)
    above = msgspec.structs.replace(degraded, epoch=Epoch(5, A), floor=Epoch(5, A), prev=lone)
    await give_record(world, degraded, "ns0", "ns2")
    await give_record(world, behind, "ns1")
    await pair.end("ns2", power=True)
    pair.node("ns2").disk.put_in(None)
    await pair.up("ns2")
    await trio.sleep(20.0)
    nameserver = pair.nameserver_apps["ns2"].epoch_service.epoch_table
    assert nameserver.forgot, f"it took {nameserver.record(NAME)}"
    await give_record(world, above, "ns0", "ns1")
    await trio.sleep(5.0)
    assert nameserver.master_of(NAME) == A


async def give_record(world: World, record: EpochRecord, *names: str) -> None:
    """These nameservers have taken the epoch record."""
    body = bodies.encode(bodies.Announcement(broker_name=NAME, record=record))
    command = Command(RequestCode.PAIR_RECORD, body=body, serialize=Serialize.CBOR)
    async with RemotingClient(through(world.network.host("operator"))) as client:
        for name in names:
            response = await client.call(f"{name}:{NAMESERVER_PORT}", command)
            assert response.code == 0
            assert bodies.decode(response.body, bodies.EpochRecordResponse).yes
