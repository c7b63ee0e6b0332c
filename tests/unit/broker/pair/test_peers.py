"""A replica of three finds its master or its slave among the other two."""

from broker_trio.broker.pair.peers import Peers
from broker_trio.model.pair import NO_EPOCH, DurableState, Epoch, EpochRecord, MemberStatus
from broker_trio.runtime.address_list import AddressList


def state_of(store_id, *members):
    epoch = Epoch(3, members[0])
    record = EpochRecord(epoch=epoch, members=members, min=2, floor=epoch, prev=NO_EPOCH, start=0)
    return DurableState(store_id=store_id, established=record, promised=epoch)


def peers_of_a(**stores):
    peers = Peers(AddressList(("two", "three")))
    for address, store_id in stores.items():
        peers.note(address, MemberStatus(broker_name="p", kept=DurableState(store_id=store_id)))
    return peers


def test_the_peer_is_a_masters_slave_and_any_other_replicas_master():
    peers = peers_of_a(two="b", three="c")
    assert peers.find_peer(state_of("a", "a", "c")) == "three"
    assert peers.find_peer(state_of("a", "b", "a")) == "two"
    assert peers.find_peer(state_of("a", "c", "b")) == "three"


def test_a_master_without_a_slave_keeps_its_last_peer():
    peers = peers_of_a(two="b", three="c")
    peers.find_peer(state_of("a", "a", "c"))
    assert peers.find_peer(state_of("a", "a")) == "three"


def test_a_member_that_never_responded_is_not_sought_where_the_learner_did():
    assert peers_of_a(two="b").find_peer(state_of("a", "a", "c")) == "three"


def test_the_configured_peer_is_taken_while_nothing_is_known():
    peers = peers_of_a()
    assert peers.find_peer(state_of("a", "a", "c")) == "two"
    assert peers.find_address("") == peers.find_address("c") == ""
