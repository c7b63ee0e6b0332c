"""A running pair with manual failover takes new lists in a safe order, or says why they wait."""

import random

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.pair.machine import EpochRequest
from broker_trio.broker.pair.role import Claim
from broker_trio.model.errors import Refused
from broker_trio.model.pair import Epoch
from broker_trio.sim.disk import SimDisk
from tests.unit.broker.pair.cluster import NameserverNode, wait_for

A, B, C, D = (f"ns{number}:9876" for number in range(4))
LEARNT_S = 9.0
NEW_PEER = "c:10911"

pytestmark = pytest.mark.medium


async def start_nameserver(found):
    found.nursery.start_soon(NameserverNode(found.cluster, D, [A, B], new=False).run)
    await trio.sleep(LEARNT_S)


async def step(nodes, nameservers):
    for node in nodes:
        assert await node.lists.take_nameservers(nameservers) == ""
        assert node.replica.status().nameservers == nameservers


async def test_a_dead_nameserver_is_replaced_and_the_new_one_grants_leases(autojump_clock, found):
    found.cluster.down.add(C)
    await step([found.a, found.b], (A, B))
    await start_nameserver(found)
    await step([found.a, found.b], (A, B, D))
    assert found.a.replica.status().unanswered == {}
    found.cluster.down |= {A, found.b.address}
    await trio.sleep(20)
    assert found.a.state == "owner"


async def test_a_removed_nameserver_stops_counting_at_once(autojump_clock, found):
    await found.send_action(found.a, "degrade")
    found.b.kill()
    await trio.sleep(1)
    found.cluster.down.add(B)
    await trio.sleep(20)
    found.a.append()
    found.a.replica.settings.nameservers.replace((A, B))
    with pytest.raises(Refused, match="no lease"):
        found.a.append()


async def test_a_degraded_master_keeps_its_lease_when_the_majority_grows(autojump_clock, found):
    await found.send_action(found.a, "degrade")
    found.b.kill()
    found.cluster.down.add(C)
    await start_nameserver(found)
    await step([found.a], (A, B, C, D))
    found.a.append()


async def test_a_list_that_jumps_or_lacks_a_majority_waits(autojump_clock, found):
    await start_nameserver(found)
    assert "one nameserver at a time" in await found.a.lists.take_nameservers((A, B, D))
    found.cluster.down.add(B)
    assert f"do not confirm it: {B}" in await found.a.lists.take_nameservers((A, B))
    assert found.a.replica.machine.nameservers == (A, B, C)


async def test_the_slave_goes_second_and_holds_up_the_next_step(autojump_clock, found):
    await start_nameserver(found)
    assert "the master must take it first" in await found.b.lists.take_nameservers((A, B))
    await step([found.a], (A, B))
    assert found.b.address in await found.a.lists.take_nameservers((A, B, D))
    found.b.kill()
    assert "the in-sync slave" in await found.a.lists.take_nameservers((A, B, D))


async def test_a_slave_without_a_master_keeps_its_lists(autojump_clock, found):
    found.cluster.down.add(NEW_PEER)
    found.a.kill()
    assert "needs a master" in await found.b.lists.take_nameservers((A, B))
    assert "needs a master" in await found.b.lists.take_peers((NEW_PEER,))
    assert found.b.replica.settings.peers.addresses == (NEW_PEER, found.a.address)


async def test_a_slave_that_missed_two_steps_is_restored_after_it_has_the_list(
    autojump_clock, found
):
    found.b.kill()
    await found.send_action(found.a, "degrade")
    await start_nameserver(found)
    await step([found.a], (A, B))
    await step([found.a], (A, B, D))
    found.b.start(found.nursery)
    await trio.sleep(20)
    assert found.b.state == "learner"
    with pytest.raises(Refused, match="list of nameservers"):
        await found.send_action(found.a, "restore", follower=found.b.replica.store_id)
    await step([found.b], (A, B, D))
    await found.until(found.b, "slave")


async def test_the_in_sync_slave_stays_listed_until_the_operator_degrades(autojump_clock, found):
    found.cluster.down.add(NEW_PEER)
    assert "broker-trio degrade" in await found.a.lists.take_peers((NEW_PEER,))
    assert found.a.replica.machine.has_learner
    await found.send_action(found.a, "degrade")
    await found.until(found.a, "owner")
    assert await found.a.lists.take_peers((NEW_PEER,)) == ""
    assert not found.a.replica.machine.has_learner
    await trio.sleep(20)
    assert found.a.replica.members == (found.a.replica.store_id,)
    assert found.a.replica.status().peers == {NEW_PEER: 0}


async def test_the_master_stays_listed(autojump_clock, found):
    found.cluster.down.add(NEW_PEER)
    assert "broker-trio switchover " in await found.b.lists.take_peers((NEW_PEER,))


async def test_the_only_peer_is_restored_whatever_its_replica_id(autojump_clock, found):
    found.b.kill()
    await found.send_action(found.a, "degrade")
    found.b.replica_id = 3
    found.a.replica.followers.table.clear()
    found.b.start(found.nursery)
    await wait_for(lambda: found.b.state == "slave")


async def test_a_nameserver_without_records_removes_no_other(autojump_clock, found):
    found.cluster.down |= {B, C}
    new = NameserverNode(found.cluster, D, [A, B], new=False)
    found.nursery.start_soon(new.run)
    await trio.sleep(LEARNT_S)
    assert "recover its epoch records" in new.service.take_others([A])
    assert new.service.epoch_table.forgot
    assert new.service.take_others([A, B, C]) == ""
    found.cluster.down.remove(C)
    await wait_for(lambda: not new.service.epoch_table.forgot)
    assert new.service.take_others([A]) == ""
    assert new.service.epoch_table.needed == 1


async def test_a_lone_nameserver_without_records_learns_once_it_has_others(autojump_clock, found):
    new = NameserverNode(found.cluster, D, [], new=False)
    found.nursery.start_soon(new.run)
    await trio.sleep(LEARNT_S)
    assert new.service.take_others([A, B]) == ""
    await wait_for(lambda: not new.service.epoch_table.forgot)


async def test_a_confirmation_from_before_the_step_does_not_count(autojump_clock, found):
    await trio.sleep(2)
    found.cluster.down.add(B)
    await trio.sleep(0.1)
    assert "do not confirm it" in await found.a.lists.take_nameservers((A, B))


async def test_a_removed_slave_may_not_attach_or_be_restored(autojump_clock, found):
    found.cluster.down.add(NEW_PEER)
    await found.send_action(found.a, "degrade")
    await found.until(found.a, "owner")
    assert await found.a.lists.take_peers((NEW_PEER,)) == ""
    removed = found.b.replica
    claim = Claim(removed.store_id, removed.established, removed.epoch, 0, 0)
    assert "removed" in found.a.replica.refuse_attach(claim)
    with pytest.raises(Refused, match="removed"):
        await found.send_action(found.a, "restore", follower=removed.store_id)


async def test_the_slave_keeps_a_third_replica_until_its_master_has_removed_it(
    autojump_clock, found
):
    found.cluster.down.add(NEW_PEER)
    assert await found.a.lists.take_peers((found.b.address, NEW_PEER)) == ""
    assert await found.b.lists.take_peers((found.a.address, NEW_PEER)) == ""
    assert "the master must take it first" in await found.b.lists.take_peers((found.a.address,))
    assert await found.a.lists.take_peers((found.b.address,)) == ""
    assert await found.b.lists.take_peers((found.a.address,)) == ""


async def test_the_only_replica_that_could_give_the_second_copy_stays_listed(autojump_clock, found):
    """The master is between the two records of a replacement."""
    found.cluster.down.add(NEW_PEER)
    found.a.replica.chosen_learner = "f" * 32
    await found.a.replica.propose(EpochRequest("drop"))
    await trio.sleep(2)
    assert "is replacing its in-sync slave" in await found.a.lists.take_peers((NEW_PEER,))


async def test_a_replica_follows_no_master_of_an_earlier_epoch(autojump_clock, found):
    await step([found.a], (A, B))
    found.streaming = False
    newer = replace(found.a.replica.machine.current, epoch=Epoch(9, "f" * 32))
    newer = replace(newer, members=("f" * 32,), prev=found.a.replica.epoch)
    assert await found.b.replica.accept_record(newer) == ""
    assert "needs a master" in await found.b.lists.take_nameservers((A, B))


async def test_a_store_that_never_was_in_a_pair_takes_any_list(autojump_clock, found):
    """Otherwise a mistake in its first file would need a restart."""
    found.a.kill()
    found.b.kill()
    found.b.disk = SimDisk(random.Random(3))
    found.b.start(found.nursery)
    await step([found.b], (A,))
    found.cluster.down.add(NEW_PEER)
    assert await found.b.lists.take_peers((NEW_PEER,)) == ""
