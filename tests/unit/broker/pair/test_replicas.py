"""Replicas with their files, leases and actions: a pair comes up, loses parts, changes hands."""

import errno
import random

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.broker.pair.state_file import STATE_PATH, load_state
from broker_trio.broker.tables.spare_files import SPARE_PATHS
from broker_trio.model.errors import Refused
from broker_trio.model.pair import Risk
from broker_trio.sim.disk import SimDisk
from tests.unit.broker.pair.cluster import Cluster, Node, Pair, healthy_pair, wait_for


async def test_a_new_pair_comes_up_and_counts_both_copies(autojump_clock, found):
    """The first record is its master's alone and acknowledges nothing; the second names both."""
    a, b = found.a.replica, found.b.replica
    assert a.is_master
    assert a.members == b.members == (a.store_id, b.store_id)
    assert (a.min_copies, a.established) == (2, b.established)
    assert a.may_write(trio.current_time()) is None
    assert a.counted(b.store_id)
    assert not a.counted("f" * 32)
    assert b.may_write(trio.current_time()).code == 16
    assert [w.service.epoch_table.master_of("broker-a") for w in found.nameservers] == [
        a.store_id
    ] * 3


async def test_new_disk_that_attaches_during_its_start_logs_no_refusal(autojump_clock, found):
    """Its first role is master, so it asks whether it must create the pair."""
    found.b.kill()
    found.b.first_role = "master"
    found.b.disk = SimDisk(random.Random(3))
    found.cluster.cut.add(("b:10911", "ns0:9876"))
    with capture_logs() as lines:
        found.b.start(found.nursery)
        await trio.sleep(3)
    assert found.b.state == "learner"
    assert [line for line in lines if line["event"] == "pair.refused"] == []


async def test_an_async_pair_writes_with_one_copy_at_once(nursery, autojump_clock):
    """One copy is enough there: the first epoch record can write before a slave came."""
    found = Pair(nursery, mode="async")
    found.streaming = False
    await found.until(found.a, "owner")
    found.a.append()
    assert found.a.replica.may_ack_with_one_copy(trio.current_time())


async def test_without_a_lease_nothing_is_written(autojump_clock, found):
    """Cut from nameservers and peer, the master stops within one lease, and goes on afterwards."""
    far = ["ns0:9876", "ns1:9876", "ns2:9876", "b:10911"]
    found.cluster.cut |= {("a:10911", one) for one in far}
    await trio.sleep(5)
    assert found.a.state == "owner"
    await trio.sleep(2)
    with pytest.raises(Refused, match="no lease: neither 2 of 3 nameservers nor the other"):
        found.a.append()
    assert found.a.state == "owner, no lease"
    found.cluster.cut.clear()
    await found.until(found.a, "owner")
    found.a.append()


@pytest.mark.parametrize("left", ["partner", "witnesses"])
async def test_either_half_of_the_world_is_a_lease(autojump_clock, found, left):
    """The partner alone, or two of three nameservers alone, keep the master writing."""
    gone = ["ns0:9876", "ns1:9876", "ns2:9876"] if left == "partner" else ["b:10911", "ns0:9876"]
    found.cluster.cut |= {("a:10911", one) for one in gone}
    await trio.sleep(30)
    found.a.append()


async def test_promote_after_the_master_died_needs_no_wait(autojump_clock, found):
    """Sync: B is master as soon as two nameservers took its record; A follows when it is back."""
    found.a.append()
    await trio.sleep(0.2)
    found.a.kill()
    found.nameservers[0].cluster.down.add("ns0:9876")
    began = trio.current_time()
    await found.send_action(found.b, "promote")
    await found.until(found.b, "owner")
    assert trio.current_time() - began < 0.5
    found.b.append()
    found.a.start(found.nursery)
    await found.until(found.a, "slave")
    assert found.a.replica.established == found.b.replica.established
    assert not found.a.replica.leads


async def test_one_copy_after_degrade_and_two_again_by_itself(autojump_clock, found):
    """degrade lets the master go on with one copy; a slave that has caught up again is restored."""
    found.b.kill()
    found.a.append()
    assert not found.a.replica.may_ack_with_one_copy(trio.current_time())
    await found.send_action(found.a, "degrade")
    await found.until(found.a, "owner")
    assert found.a.replica.may_ack_with_one_copy(trio.current_time())
    degraded = found.a.replica.established
    found.b.start(found.nursery)
    await wait_for(lambda: len(found.a.replica.members) == 2 and found.b.state == "slave")
    assert found.a.replica.min_copies == 2
    assert found.b.replica.established > degraded


async def test_a_silent_slave_is_not_restored(autojump_clock, found):
    """It had caught up when last heard: were it counted as in sync, nothing could be written."""
    found.b.kill()
    await found.send_action(found.a, "degrade")
    await found.until(found.a, "owner")
    found.b.start(found.nursery)
    table = found.a.replica.followers.table
    await wait_for(lambda: any(one.caught_up_since for one in table.values()))
    (level,) = table.values()
    found.streaming = False
    await trio.sleep(8)
    assert table == {found.b.replica.store_id: level}
    assert level.caught_up_since is not None, "only its silence speaks against it"
    assert (found.a.state, found.a.replica.min_copies) == ("owner", 1)
    found.streaming = True
    await wait_for(lambda: found.a.replica.min_copies == 2)


async def test_the_barred_slave_cannot_be_promoted(autojump_clock, found):
    """After degrade the nameservers refuse the old slave: it lacks what was answered alone."""
    found.streaming = False
    found.cluster.cut |= {("a:10911", "b:10911"), ("b:10911", "a:10911")}
    await found.send_action(found.a, "degrade")
    await found.until(found.a, "owner")
    found.a.append()
    await found.send_action(found.b, "promote", above=found.a.replica.epoch.counter)
    await trio.sleep(20)
    assert (found.a.state, found.b.state) == ("owner", "proposing")
    assert "below the floor" in found.b.replica.unanswered["ns0:9876"]


async def test_async_promote_waits_for_the_old_lease(nursery, autojump_clock):
    """One copy was enough: whoever wrote alone may do so until its lease is over."""
    found = await healthy_pair(nursery, mode="async")
    found.cluster.cut |= {
        (one, other) for one in ("a:10911", "b:10911") for other in ("a:10911", "b:10911")
    }
    found.streaming = False
    began = trio.current_time()
    await found.send_action(found.b, "promote")
    await found.until(found.b, "owner")
    assert trio.current_time() - began >= 6.0 * 1.02
    assert found.a.state == "detached"


async def test_a_paused_machine_learns_within_a_beat_that_its_lease_is_over(
    nursery, autojump_clock
):
    """Its clock stood still, and the lease with it: promises.md says what that costs."""
    found = await healthy_pair(nursery, mode="async")
    a, clock, stood_at = found.a.replica, found.a.lease._clock, trio.current_time()
    clock.monotonic = lambda: stood_at
    cut = {(one, "a:10911") for one in ("ns0:9876", "ns1:9876", "ns2:9876", "b:10911")}
    found.cluster.cut |= cut | {(other, one) for one, other in cut}
    found.streaming = False
    await found.send_action(found.b, "promote")
    await found.until(found.b, "owner")
    clock.monotonic = lambda: trio.current_time() - resumed_at + stood_at
    resumed_at = trio.current_time()
    found.cluster.cut.clear()
    assert a.may_ack_with_one_copy(clock.monotonic())
    await trio.sleep(2 * a.machine.timing.heartbeat_s + 0.1)
    assert not a.may_ack_with_one_copy(clock.monotonic())


async def test_switchover_hands_over_without_loss(autojump_clock, found):
    """A pauses, B takes over at exactly A's end, A follows."""
    found.a.append()
    paused = await found.send_action(found.a, "pause")
    with pytest.raises(Refused, match="paused"):
        found.a.append()
    began = trio.current_time()
    await found.send_action(found.b, "handover", end=paused.log_end)
    await found.until(found.b, "owner")
    assert trio.current_time() - began < 1.0
    await found.until(found.a, "slave")
    found.b.append()


async def test_a_switchover_that_the_master_outran_changes_nothing(nursery, autojump_clock):
    """A that went on writing does not take it, and no nameserver hears of it."""
    found = await healthy_pair(nursery, mode="async")
    paused = await found.send_action(found.a, "pause")
    found.streaming = False
    await found.send_action(found.a, "resume")
    found.a.append()
    await found.send_action(found.b, "handover", end=paused.log_end)
    await trio.sleep(5)
    assert (found.a.state, found.b.state) == ("owner", "proposing")
    masters = {w.service.epoch_table.master_of("broker-a") for w in found.nameservers}
    assert masters == {found.a.replica.store_id}


async def test_restarted_master_takes_a_new_epoch(autojump_clock, found):
    """This is rule 8; the slave follows it into that epoch."""
    before = found.a.replica.established
    found.a.kill()
    await trio.sleep(1)
    found.a.start(found.nursery)
    await found.until(found.a, "owner")
    assert found.a.replica.established > before
    assert found.a.replica.established.master == before.master
    await found.until(found.b, "slave")


async def test_an_unfinished_promote_is_not_resumed_by_a_restart(autojump_clock, found):
    """Its proposal stays and is shown; run again, the command finishes it."""
    found.a.kill()
    found.cluster.cut |= {("b:10911", f"ns{n}:9876") for n in range(3)}
    await found.send_action(found.b, "promote")
    await trio.sleep(3)
    found.b.kill()
    found.cluster.cut.clear()
    found.b.start(found.nursery)
    await trio.sleep(20)
    assert found.b.state == "proposing"
    epoch = found.b.replica.epoch
    await found.send_action(found.b, "promote", above=epoch.counter)
    await found.until(found.b, "owner")
    assert found.b.replica.established == epoch


async def test_a_replaced_disk_is_a_learner_until_restored(autojump_clock, found):
    """B's empty disk is another store: not counted, and not a member by its name."""
    found.b.kill()
    found.b.disk, found.b.log.max_offset = SimDisk(random.Random(9)), 0
    found.b.log.flushed_offset = 0
    found.a.append()
    found.b.start(found.nursery)
    await found.until(found.b, "learner")
    assert not found.a.replica.counted(found.b.replica.store_id)
    with pytest.raises(Refused, match="not a member"):
        await found.send_action(found.b, "promote")
    await found.send_action(found.a, "degrade")
    await found.until(found.b, "slave")


async def test_accepted_loss_is_recorded_and_waits(autojump_clock, found):
    """A forced epoch record needs a majority and a wait, and says who accepted it."""
    found.a.kill()
    with pytest.raises(Refused, match="must name who accepts"):
        await found.send_action(found.b, "force")
    began = trio.current_time()
    await found.send_action(found.b, "force", risk=Risk("me", "the host burnt", 1))
    await found.until(found.b, "owner")
    assert trio.current_time() - began > 6
    kept = load_state(found.b.disk)
    assert (kept.established.risk.operator, kept.established.members) == (
        "me", (found.b.replica.store_id,),
    )  # fmt: skip


async def test_fenced_hosts_need_no_nameserver(autojump_clock, found):
    """--fenced: without any nameserver the replica writes, until its next normal epoch record."""
    found.a.kill()
    found.cluster.down |= {f"ns{n}:9876" for n in range(3)}
    await found.send_action(found.b, "force", risk=Risk("me", "a is off", 1), unleased=True)
    await found.until(found.b, "owner")
    await trio.sleep(60)
    found.b.append()


async def test_fence_takes_abilities_away_until_rejoin(autojump_clock, found):
    """A fenced master writes nothing, also after a restart."""
    await found.send_action(found.a, "fence")
    with pytest.raises(Refused, match="fenced by an operator"):
        found.a.append()
    found.a.kill()
    found.a.start(found.nursery)
    await trio.sleep(5)
    assert found.a.state == "fenced"
    await found.send_action(found.a, "rejoin")
    await found.until(found.a, "owner")


async def test_a_state_that_cannot_be_written_was_never_decided(autojump_clock, found):
    """A full disk refuses the action; the master goes on in a new epoch once there is space."""
    before = found.b.replica.machine.kept
    found.b.disk.faults.fail("write", path=STATE_PATH, number=errno.ENOSPC)
    for path in SPARE_PATHS:
        found.b.disk.unlink(path)
    with pytest.raises(Refused, match="no space"):
        await found.send_action(found.b, "promote")
    assert found.b.replica.machine.state == before
    assert found.a.state == "owner"


async def test_a_damaged_state_file_is_not_believed():
    """What a store may own is never guessed."""
    node = Node(Cluster(), "a:1", "", [], 1, "master", "sync")
    await node.disk.replace(STATE_PATH, b"damaged")
    assert load_state(node.disk) is None


async def test_nameserver_that_lost_its_file_relearns_the_records(autojump_clock, found):
    """It is silent for a lease, then knows what the others know; the pair does not notice."""
    nameserver = found.nameservers[0]
    nameserver.scope.cancel()
    nameserver.disk.unlink("witness.cbor")
    nameserver.section = type(nameserver.section)(others=nameserver.section.others)
    nameserver.start()
    nameserver.scope = trio.CancelScope()
    found.nursery.start_soon(nameserver.run)
    await trio.sleep(5)
    assert nameserver.service.epoch_table.forgot
    await trio.sleep(5)
    assert nameserver.service.epoch_table.master_of("broker-a") == found.a.replica.store_id
    found.a.append()
