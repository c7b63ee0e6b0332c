"""Breaks a pair: the master, the slave, or the replication between them."""

import os
import signal
import socket
from contextlib import closing
from typing import Final

from broker_trio.model.codes import RequestCode
from grafana.src.alerts.pairs import FAILED_OVER
from tests.interop import raw
from tests.interop.breakable import PATIENT_S, SHORTER, Site
from tests.interop.clusters import ServerProcess
from tests.interop.faults.fault import MANY_LARGE, SENDS, AlertFault, let_go, plant
from tests.interop.pairs import KEY, NAME, PROBE
from tests.interop.relay import Relay
from tests.waiting import let_last, wait_for

FEW: Final = ("bills", "--rate", "20", "--tasks", "4", "--size", "4096")
TAIL_S: Final = 2.0  # less than the master waits for a slave that says nothing
STORED_S: Final = 120.0
ABSENT_S: Final = 120.0
NO_MASTER: Final = frozenset({"BrokerMasterDown", "BrokerCannotWrite"})
TWO_MASTERS: Final = (
    'brokertrio_may_write{cluster="planted",node_type="broker",node_id="p",instance="p1"} 1\n'
    'brokertrio_may_write{cluster="planted",node_type="broker",node_id="p",instance="p2"} 1\n'
)


def kill_master(site: Site) -> None:
    site.pair.master.stop(kill=True)


def stop_slave(site: Site) -> None:
    site.pair.slave.stop()


def take_lease(site: Site) -> None:
    """One nameserver of two is no majority, and without its slave the master needs one."""
    site.pair.slave.stop()
    site.pair.nameservers[1].stop()


def hang_slaves_disk(site: Site) -> None:
    """Its fsync does not come back; everything else of it goes on.

    A slave saves its state before the first message of an epoch. If that hung, it would go silent.
    """
    master, fields = site.pair.master.address, {**PROBE, "topic": "orders"}

    def is_stored() -> bool:
        return raw.ask(master, RequestCode.SEND_MESSAGE, fields, b"first").code == 0

    wait_for(is_stored, "a message on both replicas", STORED_S)
    site.pair.hang_file(site.pair.slave).touch()


def operate(site: Site, *words: str) -> None:
    """Runs a failover command, as an operator types it."""
    site.run(*words, "--yes", "--wait", PATIENT_S)


def make_automatic(site: Site, *replicas: ServerProcess) -> None:
    for replica in replicas:
        site.pair.restart_with(replica, BROKER_TRIO__REPLICATION__TAKEOVER="auto")
        site.pair.wait_healthy()


def make_both_automatic(site: Site) -> None:
    master = site.pair.master
    slave = site.pair.slave
    make_automatic(site, slave)
    # After a slow restart the slave would take over, and that would delay the test's own failover.
    site.run("pair", "pause", NAME, "--for", "10m")
    make_automatic(site, master)
    wait_for(lambda: site.pair.status(slave).failover.peer_is_auto, "an automatic pair")
    site.run("pair", "resume", NAME)


def kill_automatic_master(site: Site) -> None:
    make_both_automatic(site)
    kill_master(site)


def kill_automatic_slave(site: Site) -> None:
    make_both_automatic(site)
    site.pair.slave.stop(kill=True)


def stall_scrapes(site: Site) -> None:
    """Points the master's target at a port that accepts connections and never responds."""
    silent = site.held.enter_context(socket.create_server(("127.0.0.1", 0)))
    file = site.prometheus.directory / "broker-trio.json"
    targets, http = file.read_text(), site.pair.http_of(site.pair.master.address)
    site.held.callback(file.write_text, targets)
    file.write_text(targets.replace(f'"{http}"', f'"127.0.0.1:{silent.getsockname()[1]}"'))


def close_masters_port(site: Site) -> None:
    """The master registers the port of a relay, which closes once it has been probed."""
    pair = site.pair
    master = pair.master
    with closing(Relay(master.address)) as relay:
        pair.restart_with(master, BROKER_TRIO__ADDRESS=relay.address)

        def was_reached(nameserver: ServerProcess) -> bool:
            probes = pair.status(nameserver).probes
            return bool(
                probes and probes.master.address == relay.address and probes.master.was_reached
            )

        wait_for(lambda: all(map(was_reached, pair.nameservers)), "probes of the master", STORED_S)


def close_slaves_port(site: Site) -> None:
    """The slave of an automatic pair registers a port on which nothing listens."""
    make_both_automatic(site)
    slave = site.pair.slave
    with closing(Relay(slave.address)) as relay:
        closed = relay.address
    site.pair.restart_with(slave, BROKER_TRIO__ADDRESS=closed)


def change_key(site: Site) -> None:
    other = site.directory / "other.key"
    other.write_bytes(bytes(reversed(KEY)))
    site.pair.restart_with(site.pair.slave, BROKER_TRIO__REPLICATION__KEY_FILE=str(other))


def degrade(site: Site) -> None:
    pair = site.pair
    master = pair.number(pair.master)
    pair.slave.stop()
    operate(site, "degrade", f"{NAME}/{master}")


def leave_a_tail(site: Site) -> None:
    """The slave takes nothing for a while; both are killed, and it is promoted."""
    pair = site.pair
    old, new = pair.master, pair.slave
    before = pair.status(old)
    assert before is not None

    def stored() -> bool:
        now = pair.status(old)
        return now is not None and now.log_end > before.log_end

    wait_for(stored, "messages of the load", STORED_S)
    os.kill(new.pid, signal.SIGSTOP)
    let_last("the slave's stall", TAIL_S)
    old.stop(kill=True)
    new.stop(kill=True)  # what its socket held is gone
    new.start()
    operate(site, "promote", f"{NAME}/{pair.number(new)}", "--one-copy")
    wait_for(lambda: long_gone(site, old), "a window without the old master", ABSENT_S)
    old.start()


def long_gone(site: Site, server: ServerProcess) -> bool:
    """Whether the rule's window has nothing of it: its counter is not seen to rise."""
    instance = f'instance="{site.pair.http_of(server.address)}"'
    expr = f"last_over_time(brokertrio_replication_cut_bytes_total{{{instance}}}[{SHORTER['10m']}])"
    return not site.watch.samples(expr, instant=True)


def wait_out_failover(site: Site) -> None:
    """The failover of an earlier test suppresses the alerts that follow from one."""
    expr = FAILED_OVER.replace("20m", SHORTER["20m"])
    wait_for(lambda: not site.watch.samples(expr, instant=True), "no recent failover", ABSENT_S)


def hand_back(site: Site) -> None:
    """Runbooks name replica 1 as the master."""
    pair = site.pair
    pair.fix()
    if pair.master is not pair.a:
        operate(site, "switchover", f"{NAME}/2", f"{NAME}/1")
        pair.fix()


PAIRS: Final = {
    "master_killed": AlertFault(
        "the master is killed, and nobody promotes its slave",
        raises={"BrokerMasterDown", "TargetMissing"},
        do=kill_master,
    ),
    "scrapes_time_out": AlertFault(
        "the master serves clients, but its scrapes time out",
        raises={"TargetMissing"},
        never=NO_MASTER,
        do=stall_scrapes,
        undo=let_go,
    ),
    "slave_stopped": AlertFault(
        "the slave is stopped under load",
        raises={"SendErrorRatio", "SendsRefusedNoSlave", "BrokerSlaveDown", "TargetMissing"},
        do=stop_slave,
        load=SENDS,
    ),
    "no_lease": AlertFault(
        "the slave and one nameserver of two are stopped: the master's lease ends",
        raises={"BrokerCannotWrite", "BrokerUnregistered", "NameserverDown"},
        never=frozenset({"NameserversAlmostGone", "BrokerMasterDown"}),
        do=take_lease,
    ),
    "slave_disk_hangs": AlertFault(
        "the slave's fsync does not come back, under load",
        raises={"ReplicationStalled", "SyncReplicationTimeouts"},
        do=hang_slaves_disk,
        load=SENDS,
    ),
    "two_masters": AlertFault(
        "*planted figures*, because leases exclude it",
        raises={"BrokerTwoMasters"},
        do=plant(TWO_MASTERS),
        undo=plant(""),
        cluster="planted",
    ),
    "slave_behind": AlertFault(
        "the slave's fsync does not come back, under load of large messages",
        raises={"DispatchBehind", "ReplicationLag"},
        do=hang_slaves_disk,
        load=MANY_LARGE,
    ),
    "master_unreachable": AlertFault(
        "the port that the master has registered refuses connections",
        raises={"MasterUnreachable"},
        do=close_masters_port,
    ),
    "slave_cut_off": AlertFault(
        "the port that the slave of an automatic pair has registered refuses connections",
        raises={"ReplicaCutOff"},
        do=close_slaves_port,
    ),
    "wrong_key": AlertFault(
        "the slave is started with another pair key",
        raises={"ReplicationPeerRefused"},
        do=change_key,
    ),
    "degraded": AlertFault(
        "the slave is stopped, and `broker-trio degrade` lets the master run degraded",
        raises={"PairDegraded"},
        do=degrade,
    ),
    "half_automatic": AlertFault(
        "only the slave runs with automatic takeover",
        raises={"TakeoverOff"},
        do=lambda site: make_automatic(site, site.pair.slave),
    ),
    "tail_cut": AlertFault(
        (
            "under load the slave takes nothing for two seconds, and both are killed; the slave is "
            "promoted, and the old master started when no window has it any more"
        ),
        raises={"DivergentTailCut"},
        do=leave_a_tail,
        calm=wait_out_failover,
        undo=hand_back,
        load=FEW,
    ),
    "went_on_alone": AlertFault(
        "the slave of a pair with automatic failover is killed under load",
        raises={"PairWentOnAlone"},
        do=kill_automatic_slave,
        calm=wait_out_failover,
        undo=hand_back,
        load=FEW,
    ),
    "took_over": AlertFault(
        "the master of a pair with automatic takeover is killed under load",
        raises={"PairTookOver"},
        never=NO_MASTER | {"PairWentOnAlone"},
        do=kill_automatic_master,
        undo=hand_back,
        load=FEW,
    ),
}
