"""The pair's address takes a third replica for one of its own."""

from types import SimpleNamespace

import pytest

from broker_trio.broker.address.probe import BalancerProbe
from broker_trio.broker.config import BalancerSection, BrokerConfig, ReplicationSection, check
from broker_trio.remoting.client import Unreachable
from broker_trio.runtime.address_list import AddressList
from broker_trio.runtime.addresses.floating import FloatingAddress

PEERS = {"peer": "10.0.0.2:10911", "others": ("10.0.0.3:10911",)}
BALANCER = "10.0.0.100:10911"


@pytest.mark.parametrize(("holder", "is_replica"), [("2", True), ("3", True), ("other", False)])
def test_floating_address_at_any_replica_is_no_obstacle(monkeypatch, holder, is_replica):
    hardware = {"10.0.0.2": "2", "10.0.0.3": "3", "10.0.0.100": holder}
    monkeypatch.setattr(FloatingAddress, "_holders", lambda _, ip: {hardware[str(ip)]})
    address = FloatingAddress("10.0.0.100", "10.0.0.2", "10.0.0.3")
    assert address._find_other_holders() == (set() if is_replica else {holder})
    assert address.is_at_peer == is_replica


def test_third_replicas_own_address_cannot_float():
    replication = ReplicationSection(floating_address="10.0.0.3", **PEERS)
    config = BrokerConfig(address="10.0.0.1:10911", replication=replication)
    assert any("10.0.0.3 is a replica's own address" in problem for problem in check(config))


@pytest.mark.parametrize("has_reached", [True, False])
async def test_third_replica_can_vouch_for_the_balancer(monkeypatch, has_reached):
    async def ask_status(_probe, _client, address):
        if address not in PEERS["others"]:
            raise Unreachable(address, "refused", sent=False)
        found = SimpleNamespace(address=BALANCER, reached=has_reached, problem="")
        return SimpleNamespace(balancer=found)

    monkeypatch.setattr(BalancerProbe, "_ask_status", ask_status)
    config = BrokerConfig(
        replication=ReplicationSection(**PEERS), balancer=BalancerSection(address=BALANCER)
    )
    peers = AddressList(config.replication.peers)
    problem = await BalancerProbe(config, peers, is_master=lambda: True)._find_problem(None)
    assert problem == ("" if has_reached else "refused")
