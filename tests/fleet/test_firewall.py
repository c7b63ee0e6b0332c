"""Who reaches our ports: the inventory's hosts and the networks that it names, and nobody else."""

import sys
from collections.abc import Iterator

import pytest

from broker_trio.ops.lab.processes import run
from tests.fleet.plays import TOPIC, Fleet
from tests.waiting import wait_for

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
def closed(small: Fleet) -> Iterator[Fleet]:
    """No network of clients is named; as before afterwards."""
    small.wait_until_healthy()
    small.variables["base_client_networks"] = []
    play = small.play("hosts")
    assert {task for _, task in play.changed_tasks} <= FIREWALL
    assert set(play.changed.values()) == {2}  # what is written, and that it takes effect
    yield small
    del small.variables["base_client_networks"]
    small.play("hosts")


def reached(small: Fleet, host: str, port: int, start: str = "") -> bool:
    """Whether a connection can be made, from a host, or from the lab's network outside of all."""
    address = small.lab.plan.host(host).address
    if start:
        words = ("python3", "-c", CONNECT, address, str(port))
        return not small.lab.execute(start, *words, check=False).returncode
    outside = small.lab.network_command([sys.executable, "-c", CONNECT, address, str(port)])
    return not run(outside, check=False).returncode


def test_firewall_drops_outside_hosts_and_admits_members(closed: Fleet) -> None:
    """Packets are dropped, not refused; ssh and replication keep working."""
    for host, ports in PORTS.items():
        for port in ports:
            assert not reached(closed, host, port), (host, port)
            assert reached(closed, host, port, "broker-a1"), (host, port)
    assert reached(closed, "ns1", 22)
    assert closed.play("site", "--check").changed_tasks == set()


def test_a_network_that_is_named_reaches_them_again(small: Fleet) -> None:
    """The lab's own inventory names it; nothing was restarted for that."""
    wait_for(lambda: reached(small, "ns1", 9876), "the port to open", 60)
    small.program("produce", TOPIC, text="through the firewall\n")
    assert small.pair()["instruction"]["verb"] == "ok"


def has_table(small: Fleet, host: str) -> bool:
    command = ("nft", "list", "table", "inet", "broker_trio")
    return not small.lab.execute(host, *command, check=False).returncode


def test_a_ruleset_that_is_loaded_anew_does_not_open_our_ports(small: Fleet) -> None:
    """Moments after a reload of Debian's nftables; soon after whatever else flushed the table."""
    small.lab.execute("ns1", "systemctl", "start", "nftables")
    wait_for(lambda: has_table(small, "ns1"), "the table after a start", 30)
    small.lab.execute("ns1", "systemctl", "reload", "nftables")
    wait_for(lambda: has_table(small, "ns1"), "the table after a reload", 5)
    for command in (("systemctl", "restart", "nftables"), ("nft", "flush", "ruleset")):
        small.lab.execute("ns1", *command)
        wait_for(lambda: has_table(small, "ns1"), f"the table after {command}", 30)
    small.lab.execute("ns1", "systemctl", "stop", "nftables")
    wait_for(lambda: has_table(small, "ns1"), "the table after a stop", 30)


def test_a_firewall_that_is_not_wanted_any_more_is_gone(small: Fleet) -> None:
    """Its table and its files."""
    small.variables["base_firewall"] = False
    small.play("hosts")
    assert not has_table(small, "ns1")
    assert small.play("hosts", "--check").changed_tasks == set()
