"""Lists, for each runbook with commands for a host, the fault that raises its alert."""

import shlex
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from broker_trio.ops.lab.faults import Faults
from tests.fleet.plays import TOPIC
from tests.fleet.watched import (
    NAMESERVER,
    NAMESERVERS,
    PLANTS,
    UNITS,
    VOLUME,
    Watched,
    slave_of,
)
from tests.interop.damage import flip_bit
from tests.interop.runbooks import FAILED

MONITOR: Final = "monitor1"
NO_TOPIC: Final = "nobody-made-this"
RULES: Final = "/etc/prometheus/broker-trio/rules/brokers.yml"
FIREWALL: Final = "broker-trio-firewall"
ALERTMANAGER: Final = "prometheus-alertmanager"
FAILS: Final = """
groups:
  - name: failing
    rules:
      - record: failing
        expr: up * on () up
"""
HANG: Final = "/run/hang"
HANGING: Final = f"""
import os, time
def hanging(sync):
    def until_it_is_gone(descriptor):
        while os.path.exists("{HANG}/on"):
            time.sleep(0.05)
        sync(descriptor)
    return until_it_is_gone
os.fsync, os.fdatasync = hanging(os.fsync), hanging(os.fdatasync)
"""
"""Inside the process: a frozen file system stops writes, too, and with them the whole server."""


# -- faults ----------------------------------------------------------------------------------------


def stop_slave(fleet: Watched, host: str) -> None:
    fleet.unit("stop", host)


def plant(alert: str) -> Callable[[Watched, str], None]:
    """What no correct cluster shows: from figures on the monitor."""
    return lambda fleet, _: fleet.plant(PLANTS[alert])


def let_hang(fleet: Watched, host: str) -> None:
    """From its next start on, the server's fsyncs hang while `HANG`/on is there."""
    unit = UNITS[host]
    drop_in = f"/run/systemd/system/{unit}.service.d"
    fleet.lab.execute(host, "mkdir", "-p", HANG, drop_in)
    fleet.lab.execute(host, "tee", f"{HANG}/sitecustomize.py", text=HANGING)
    fleet.lab.execute(
        host, "tee", f"{drop_in}/hang.conf", text=f"[Service]\nEnvironment=PYTHONPATH={HANG}\n"
    )
    fleet.lab.execute(host, "systemctl", "daemon-reload")


def hang_recovery(fleet: Watched, host: str) -> None:
    """It starts after the kill, and no fsync comes back."""
    let_hang(fleet, host)
    script = f"touch {HANG}/on && systemctl kill --signal=KILL {UNITS[host]}"
    fleet.lab.execute(host, "sh", "-c", script)


def thaw(fleet: Watched, host: str) -> None:
    script = f"rm -rf {HANG}/on /run/systemd/system/{UNITS[host]}.service.d/hang.conf"
    fleet.lab.execute(host, "sh", "-c", f"{script} && systemctl daemon-reload")


def damage(fleet: Watched, host: str) -> None:
    """The master finds a flipped bit while its slave is down. The slave's start repairs it."""
    body = f"to be damaged {time.time_ns()}"
    fleet.program("produce", TOPIC, text=f"{body}\n")
    fleet.unit("stop", slave_of(fleet))
    (commitlog,) = fleet.lab.volume_path(fleet.lab.plan.host(host), VOLUME).rglob("commitlog")
    flip_bit(commitlog.parent, body.encode())
    fleet.program("verify", "broker-a", code=FAILED)


def stop_nameserver(fleet: Watched, host: str) -> None:
    fleet.unit("stop", host, NAMESERVER)


def proxy(verb: str) -> Callable[[Watched, str], None]:
    return lambda fleet, host: fleet.unit(verb, host, "broker-trio-proxy")


def canary(verb: str) -> Callable[[Watched, str], None]:
    return lambda fleet, host: fleet.unit(verb, host, "broker-trio-canary")


def drop_full_packets(fleet: Watched, host: str) -> None:
    """Those for the brokers' hosts, as on a link with a smaller MTU."""
    brokers = ", ".join(fleet.lab.plan.host(name).address for name in UNITS)
    rules = (
        "add table inet mtu; add chain inet mtu out { type filter hook output priority 0; }; "
        f"add rule inet mtu out ip daddr {{ {brokers} }} meta length > 1400 drop"
    )
    fleet.lab.execute(host, "nft", rules)


def pass_full_packets(fleet: Watched, host: str) -> None:
    fleet.lab.execute(host, "nft", "delete table inet mtu")


def close_port(fleet: Watched, host: str) -> None:
    """Drop what the nameservers send to the broker's port. Its own connections to them work."""
    fleet.program("pair", "pause", "broker-a", "--for", "1h")  # Else the master would hand over.
    senders = ", ".join(fleet.lab.plan.host(name).address for name in NAMESERVERS)
    rules = (
        "add table inet shut; add chain inet shut in { type filter hook input priority -1; }; "
        f"add rule inet shut in ip saddr {{ {senders} }} tcp dport 10911 drop"
    )
    fleet.lab.execute(host, "nft", rules)


def open_port(fleet: Watched, host: str) -> None:
    fleet.lab.execute(host, "nft", "delete table inet shut")
    fleet.wait_until_healthy()
    fleet.program("pair", "resume", "broker-a")


def ask_in_vain(fleet: Watched, host: str) -> None:
    command = ("broker-trio", "topic", "route", NO_TOPIC, "-n")
    own = f"{fleet.lab.plan.host(host).address}:9876"
    fleet.lab.execute(host, *command, own, check=False)


def power_off_slave(fleet: Watched, host: str) -> None:
    fleet.lab.power_off(slave_of(fleet))


def break_rules(text: str) -> Callable[[Watched, str], None]:
    """A rule file that does not do, and Prometheus is told to read it."""

    def do(fleet: Watched, host: str) -> None:
        keep = f"cp -p {RULES} /run/kept.yml && printf %s {shlex.quote(text)} > {RULES}"
        fleet.lab.execute(host, "sh", "-c", keep)
        fleet.lab.execute(host, "sh", "-c", "systemctl reload prometheus || true")

    return do


def fix_rules(fleet: Watched, host: str) -> None:
    fleet.lab.execute(host, "sh", "-c", f"mv /run/kept.yml {RULES}; systemctl reload prometheus")


def stop_alertmanager(fleet: Watched, host: str) -> None:
    fleet.unit("stop", host, ALERTMANAGER)


def start_alertmanager(fleet: Watched, host: str) -> None:
    fleet.unit("start", host, ALERTMANAGER)


def stop_firewall(fleet: Watched, host: str) -> None:
    fleet.unit("stop", host, FIREWALL)


def start_firewall(fleet: Watched, host: str) -> None:
    fleet.unit("start", host, FIREWALL)


def wrong_clock(fleet: Watched, host: str) -> None:
    Faults(fleet.lab).clock(host, "+5")
    fleet.plant('node_timex_maxerror_seconds{ID,instance="p1",job="node"} 16\n')


def nothing_more(fleet: Watched, host: str) -> None:
    """`whole` does the rest."""


# -- what is typed, and what it must say -----------------------------------------------------------


@dataclass(frozen=True)
class Case:
    """`where`: the host on which the commands are typed, which is mostly the one that is hurt.

    `finds` is the fault in their words; where figures were planted, that there is none. `ours` are
    commands of `broker-trio` that are typed there first: of its own servers, or without `-n`.
    `seen`: Prometheus has the alert at once, so that it is pending or firing while they are typed.
    """

    where: Callable[[Watched], str]
    do: Callable[[Watched, str], None]
    finds: tuple[str, ...]
    undo: Callable[[Watched, str], None] = nothing_more
    ours: tuple[str, ...] = ()
    seen: bool = True


def on(name: str) -> Callable[[Watched], str]:
    return lambda _: name


def master_of(fleet: Watched) -> str:
    return fleet.master()


PAIR_STATUS: Final = ("pair status broker-a",)
CASES: Final = {
    "BrokerSlaveDown": Case(
        slave_of,
        stop_slave,
        ("has no slave in sync: sends are refused", "silent: "),
        ours=PAIR_STATUS,
    ),
    "BrokerTwoMasters": Case(
        slave_of,
        plant("BrokerTwoMasters"),
        ("the master, and its slave is in sync",),
        ours=PAIR_STATUS,
    ),
    "MasterUnreachable": Case(
        master_of,
        close_port,
        ("blocked: the master runs", "nameservers cannot connect to it", "tcp dport 10911 drop"),
        open_port,
        ours=(*PAIR_STATUS, "doctor --host"),
    ),
    "ReplicaCutOff": Case(
        slave_of,
        close_port,
        ("cannot connect to broker-a/", "tcp dport 10911 drop"),
        open_port,
        ours=(*PAIR_STATUS, "doctor --host"),
    ),
    "ReplicationStalled": Case(slave_of, plant("ReplicationStalled"), (" wa ",)),
    "BrokerNotReady": Case(
        slave_of, hang_recovery, ("not ready: recovering",), thaw, ours=("doctor --host",)
    ),
    "StoreCorruption": Case(
        master_of,
        damage,
        ("integrity.damaged", f"topic {TOPIC}, queue"),
        ours=("verify broker-a --last",),
    ),
    "NameserverDown": Case(on("ns2"), stop_nameserver, ("Active: inactive",)),
    "ProxyDown": Case(on("ns2"), proxy("stop"), ("Active: inactive",), proxy("start")),
    "CanaryFailing": Case(
        on(MONITOR),
        drop_full_packets,
        ("canary.path_fails", "100% packet loss", " 0% packet loss", "length > 1400 drop"),
        pass_full_packets,
    ),
    "CanarySilent": Case(
        on(MONITOR), canary("stop"), ("Stopped broker-trio-canary",), canary("start")
    ),
    # This cluster has no backups, so these two show only that their command lists our units.
    "BackupUpkeepFailing": Case(slave_of, nothing_more, ("broker-trio-broker@",), seen=False),
    "BackupBehind": Case(slave_of, nothing_more, ("broker-trio-broker@",), seen=False),
    "RestoreDrillFailed": Case(slave_of, nothing_more, ("broker-trio-broker@",), seen=False),
    "RouteNotFound": Case(on("ns1"), ask_in_vain, (NO_TOPIC,), seen=False),
    "HostDown": Case(on(MONITOR), power_off_slave, ("100% packet loss",)),
    "ConfigReloadFailed": Case(on(MONITOR), break_rules("groups: [\n"), (RULES,), fix_rules),
    "RuleEvalFailing": Case(
        on(MONITOR), break_rules(FAILS), ("duplicate series", f"{RULES};failing"), fix_rules
    ),
    "AlertmanagerUnreachable": Case(
        on(MONITOR), stop_alertmanager, ("Active: inactive", ":9093"), start_alertmanager
    ),
    "FirewallGone": Case(slave_of, stop_firewall, ("Active: inactive",), start_firewall),
    "ClockSkew": Case(slave_of, wrong_clock, ("System clock synchronized",)),
}
IN_THEIR_OWN_TESTS: Final = {
    "BackupTooOld",  # test_planned_work.py
    "BrokerFlapping",  # test_monitoring.py
    "FloatingAddressMissing",  # test_secured.py, whose pair has a floating address
}
