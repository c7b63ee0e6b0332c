"""A real pair behind packet filters, also beside the previous release."""

import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from broker_trio.model.pair import PairState
from tests.interop.networks import Network, network
from tests.interop.pair_load import Load
from tests.interop.pairs import NAME, Pair, Probe, tell
from tests.releases import PREVIOUS_VERSION, switch_to
from tests.waiting import leave_time_for, let_last, wait_for

pytestmark = pytest.mark.slow


@pytest.fixture
def cables() -> Iterator[Network]:
    with network() as made:
        yield made


@pytest.fixture
def pair(cables: Network, tmp_path: Path) -> Iterator[Pair]:
    settings = {"BROKER_TRIO__REPLICATION__TAKEOVER": "auto"}
    started = Pair(tmp_path / "pair", hosts=cables.hosts, settings=settings)
    try:
        yield started.start()
    finally:
        started.stop()


def wait_until_probed(pair: Pair) -> None:
    def was_reached() -> bool:
        probes = pair.status(pair.nameserver).probes
        return probes is not None and probes.master.was_reached

    wait_for(was_reached, "the nameserver's first probe")
    wait_for(lambda: pair.status(pair.b).failover.peer_is_auto, "automatic failover")


@pytest.mark.parametrize("packets", ["all", "new"])
def test_master_behind_a_firewall_is_replaced_under_load(
    cables: Network, pair: Pair, load: Load, packets: str
) -> None:
    wait_until_probed(pair)
    let_last("the load before the fault", 1.0)
    cables.close_ports("a", only_new=packets == "new")
    began = time.monotonic()
    wait_for(lambda: pair.state(pair.b) == PairState.MASTER, "the failover")
    wait_for(lambda: Probe(pair.b.address).once() == "0", "SEND_OK of the new master")
    seconds = time.monotonic() - began
    assert pair.status(pair.b).failover.actions[0].cause == "master_unreachable"
    cables.heal()
    pair.wait_healthy(pair.b)
    assert pair.status(pair.a).failover.actions == (), "the old master degraded"
    load.finish()
    tell(load.capsys, f"{packets} packets dropped: SEND_OK of the slave after {seconds:.1f} s")
    assert seconds < 15


def test_commands_name_the_promotion_of_a_paused_pair(cables: Network, pair: Pair) -> None:
    wait_until_probed(pair)
    assert pair.command("pair", "pause", NAME, "--for", "1h").returncode == 0
    cables.close_ports("a")
    promote = f"broker-trio promote {NAME}/2 --one-copy"
    wait_for(lambda: promote in pair.command("pair", "status", NAME).stdout, "the advice")
    refused = pair.command("switchover", f"{NAME}/1", f"{NAME}/2", "--yes")
    assert "nameservers cannot connect to it" in refused.stderr
    assert promote in refused.stderr
    done = pair.command("promote", f"{NAME}/2", "--one-copy", "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    assert Probe(pair.b.address).once() == "0"


def test_blocked_slave_waits_for_a_frozen_master(cables: Network, pair: Pair, load: Load) -> None:
    """It used to take over and degrade, which barred the only replica that clients reach."""
    wait_until_probed(pair)
    cables.close_ports("b")
    wait_for(lambda: "a failover would not work" in read_status(pair), "the verdict")
    os.kill(pair.a.pid, signal.SIGSTOP)
    try:
        leave_time_for("an automatic failover", 6.0)
    finally:
        os.kill(pair.a.pid, signal.SIGCONT)
    wait_for(lambda: Probe(pair.a.address).once() == "0", "SEND_OK of the master")
    cables.heal()
    pair.wait_healthy(pair.a)
    assert pair.status(pair.b).failover.actions == ()
    load.finish()


def read_status(pair: Pair) -> str:
    return pair.command("pair", "status", NAME).stdout


@pytest.mark.parametrize("lost", ["data", "large packets"])
def test_status_names_a_fault_that_spares_handshakes(
    cables: Network, pair: Pair, lost: str
) -> None:
    wait_until_probed(pair)
    if lost == "data":
        cables.drop_packets("a", "tcp", "dport", "1-32767", "tcp", "flags", "&", "psh", "==", "psh")
    else:
        cables.lose_large_packets("a")
    wait_for(lambda: "drops data, and for a wrong MTU" in read_status(pair), "the cause")
    assert f"broker-trio promote {NAME}/2 --one-copy" in read_status(pair)
    done = pair.command("promote", f"{NAME}/2", "--one-copy", "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    wait_for(lambda: Probe(pair.b.address).once() == "0", "SEND_OK of the new master")


def roll_back(pair: Pair, older: str) -> None:
    """Restart one server with the previous release, and keep the roles."""
    assert pair.command("pair", "pause", NAME, "--for", "1h").returncode == 0
    server = getattr(pair, older)
    server.stop()
    at = len(pair.hosts.inside[0]) if older != "nameserver" else 0
    prefix, server.command = server.command[:at], server.command[at:]
    switch_to(PREVIOUS_VERSION, server)
    server.command = prefix + server.command
    server.start()
    pair.wait_healthy()
    assert pair.command("pair", "resume", NAME).returncode == 0
    # A slave may have asked the master just before that one resumed, and learns it a second later.
    wait_for(lambda: "paused" not in pair.status(pair.b).failover.obstacle, "the end of the pause")
    assert Probe(pair.a.address).once() == "0"


@pytest.mark.parametrize("older", ["a", "b", "nameserver"])
def test_beside_the_previous_release_a_blocked_master_is_replaced(
    cables: Network, pair: Pair, load: Load, older: str
) -> None:
    roll_back(pair, older)
    wait_until_probed(pair)
    cables.close_ports("a")
    wait_for(lambda: pair.state(pair.b) == PairState.MASTER, "the failover")
    cables.heal()
    pair.wait_healthy(pair.b)
    load.finish()
