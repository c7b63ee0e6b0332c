"""Who reaches our ports: the inventory's hosts and the networks that it names, and nobody else."""

import sys
from collections.abc import Iterator

import pytest

from broker_trio.ops.lab.processes import run
from tests.fleet.plays import TOPIC, Fleet
from tests.interop.waiting import wait_for

pytestmark = pytest.mark.fleet
CONNECT = """
import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=3).close()
except OSError as error:
    sys.exit(str(error))
"""
PORTS = {"ns1": (8081, 8083, 9876, 9878), "broker-a0": (10909, 10911, 10912, 10913)}
FIREWALL = {
    "base : Write kernel settings and firewall",
    "base : Apply kernel settings and firewall",
    "base : Verify that the firewall covers every cluster port",
}


@pytest.fixture
def closed(fleet: Fleet) -> Iterator[Fleet]:
    """No network of clients is named; as before afterwards."""
    fleet.wait_until_whole()
    fleet.variables["base_client_networks"] = []
    play = fleet.play("hosts")
    assert {task for _, task in play.changed_tasks} <= FIREWALL
    assert set(play.changed.values()) == {2}  # what is written, and that it takes effect
    yield fleet
    del fleet.variables["base_client_networks"]
    fleet.play("hosts")


def reached(fleet: Fleet, host: str, port: int, start: str = "") -> bool:
    """Whether a connection can be made, from a host, or from the lab's network outside of all."""
    address = fleet.lab.plan.host(host).address
    if start:
        words = ("python3", "-c", CONNECT, address, str(port))
        return not fleet.lab.execute(start, *words, check=False).returncode
    outside = fleet.lab.network_command([sys.executable, "-c", CONNECT, address, str(port)])
    return not run(outside, check=False).returncode


def test_firewall_drops_outside_hosts_and_admits_members(closed: Fleet) -> None:
    """Packets are dropped, not refused; ssh and replication keep working."""
    for host, ports in PORTS.items():
        for port in ports:
            assert not reached(closed, host, port), (host, port)
            assert reached(closed, host, port, "broker-a1"), (host, port)
    assert reached(closed, "ns1", 22)
    assert closed.play("site", "--check").changed_tasks == set()


def test_a_network_that_is_named_reaches_them_again(fleet: Fleet) -> None:
    """The lab's own inventory names it; nothing was restarted for that."""
    wait_for(lambda: reached(fleet, "ns1", 9876), "the port to open", 60)
    fleet.program("produce", TOPIC, text="through the firewall\n")
    assert fleet.pair()["instruction"]["verb"] == "ok"


def has_table(fleet: Fleet, host: str) -> bool:
    look = ("nft", "list", "table", "inet", "broker_trio")
    return not fleet.lab.execute(host, *look, check=False).returncode


def test_a_ruleset_that_is_loaded_anew_does_not_open_our_ports(fleet: Fleet) -> None:
    """Moments after a reload of Debian's nftables; soon after whatever else flushed the table."""
    fleet.lab.execute("ns1", "systemctl", "start", "nftables")
    wait_for(lambda: has_table(fleet, "ns1"), "the table after a start", 30)
    fleet.lab.execute("ns1", "systemctl", "reload", "nftables")
    wait_for(lambda: has_table(fleet, "ns1"), "the table after a reload", 5)
    for command in (("systemctl", "restart", "nftables"), ("nft", "flush", "ruleset")):
        fleet.lab.execute("ns1", *command)
        wait_for(lambda: has_table(fleet, "ns1"), f"the table after {command}", 30)
    fleet.lab.execute("ns1", "systemctl", "stop", "nftables")
    wait_for(lambda: has_table(fleet, "ns1"), "the table after a stop", 30)


def test_a_firewall_that_is_not_wanted_any_more_is_gone(fleet: Fleet) -> None:
    """Its table and its files; it comes back with the setting."""
    fleet.variables["base_firewall"] = False
    try:
        fleet.play("hosts")
        assert not has_table(fleet, "ns1")
        assert fleet.play("hosts", "--check").changed_tasks == set()
    finally:
        del fleet.variables["base_firewall"]
        fleet.play("hosts")
    assert has_table(fleet, "ns1")
