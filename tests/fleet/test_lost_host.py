"""Three hosts with a nameserver and a replica each lose hosts for good, under a ledger.

the master's host is lost ─▶ one ticket ─▶ one edit and one run replace it
a second host is lost ─────▶ its replacement is interrupted, and repeated
then: a running host leaves and comes back, failover.yml, a restore, Java through HAProxy
"""

import json
import os
import re
import shlex
import signal
import time
from collections.abc import Iterator
from typing import Any

import pytest

from broker_trio.ops.lab.machines import Lab
from tests.fleet.balancer import JAVA_DEFAULTS, VARIABLES, running_haproxy
from tests.fleet.controller import ROOT
from tests.fleet.plays import AGAIN, Play, figure
from tests.fleet.small_cluster import unharmed, workers_gone
from tests.fleet.three_hosts import MACHINES, ThreeHosts
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
LAB = MACHINES
TICKET_S_MAX = 120
KEPT = "bills"
TICKETS_FILE = "/run/tickets"
TICKET_DESK = f"""
import http.server
class Desk(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open("{TICKETS_FILE}", "ab") as tickets:
            tickets.write(self.rfile.read(int(self.headers["Content-Length"])).strip() + b"\\n")
        self.send_response(200)
        self.end_headers()
open("{TICKETS_FILE}", "a").close()
http.server.HTTPServer(("127.0.0.1", 9998), Desk).serve_forever()
"""


@pytest.fixture(scope="module")
def fleet(lab: Lab, bundle, tmp_path_factory) -> Iterator[ThreeHosts]:
    fleet = ThreeHosts(lab, bundle, tmp_path_factory.mktemp("three"))
    fleet.variables["topics"] += [{"name": KEPT, "queues": 1}]
    webhook = {"url": "http://127.0.0.1:9998/", "send_resolved": False}
    fleet.variables["alertmanager_ticket"] = {"webhook_configs": [webhook]}
    fleet.shell("monitor1", 'printf %s "$1" > /run/desk.py', TICKET_DESK)
    lab.execute("monitor1", "systemd-run", "--quiet", "python3", "/run/desk.py")
    fleet.play("site")
    yield fleet
    workers_gone(fleet.directory)


def type_the_page(fleet: ThreeHosts) -> list[Play]:
    page = (ROOT / "docs/operating/lost-host.md").read_text()
    section = page.partition("## Replace the host\n")[2]
    commands = [shlex.split(line) for line in re.findall(r"(?m)^ *ansible-playbook .*", section)]
    return [
        fleet.play(book.removeprefix("broker_trio.cluster."), *words)
        for _, _, _, book, *words in commands[:2]
    ]


def list_plan(play: Play) -> list[str]:
    return re.findall(r"(?m)^ +plan: (.*)", play.output)


def assert_two_copies(report: dict[str, Any]) -> None:
    unharmed(report)
    assert set(report["durability"]) == {"replicated_disk"}, report["durability"]


def wait_for_three_replicas(fleet: ThreeHosts) -> None:
    """Until every server is healthy, and the pair could fail over at once."""
    fleet.program("status", "--wait-for", "servers")

    def is_armed() -> bool:
        (pair,) = json.loads(fleet.program("status", "--json", code=None))["pairs"]
        return pair["failover"] == "automatic"

    wait_for(is_armed, "automatic failover to be ready", 120)


def lose_the_masters_host(fleet: ThreeHosts, name: str) -> tuple[str, float]:
    """Return the host, and when it was lost. Sends go on, and nothing acknowledged is lost."""
    wait_for_three_replicas(fleet)
    lost = fleet.master()
    with fleet.load(name, *AGAIN) as ledger:
        lost_at = time.monotonic()
        fleet.lab.power_off(lost)
        ledger.wait_for_sends(3)
    unharmed(ledger.judge(name))
    assert fleet.master() != lost
    return lost, lost_at


def list_tickets(fleet: ThreeHosts) -> list[dict[str, Any]]:
    """The first alert of each notification that Alertmanager has sent."""
    lines = fleet.shell("monitor1", f"cat {TICKETS_FILE}").splitlines()
    return [json.loads(line)["alerts"][0] for line in lines]


def test_one_edit_and_one_run_replace_a_dead_host_without_a_restart(fleet: ThreeHosts) -> None:
    lost, lost_at = lose_the_masters_host(fleet, "a host is lost")
    wait_for(
        lambda: bool(list_tickets(fleet)), "a ticket", lost_at + TICKET_S_MAX - time.monotonic()
    )
    figure("ticket of a dead host", seconds=round(time.monotonic() - lost_at))

    survivors = [host for host in fleet.replicas if host != lost]
    before = fleet.read_process_ids(survivors)
    fleet.lab.add("node4", "spares")
    with fleet.load("replace") as ledger:
        fleet.replace(lost, "node4")
        dry_run, play = type_the_page(fleet)
    assert_two_copies(ledger.judge("a dead host is replaced"))
    assert fleet.read_process_ids(survivors) == before
    assert list_plan(dry_run) == list_plan(play)
    assert {"sends to broker-a keep two copies", "add the nameserver on node4"} <= set(
        list_plan(play)
    )
    assert fleet.program("status", "--no-groups").splitlines()[-1].startswith("healthy")
    assert fleet.play("site").changed_tasks == set()
    tickets = list_tickets(fleet)
    assert [one["labels"]["alertname"] for one in tickets] == ["HostDown"]
    assert lost in tickets[0]["annotations"]["summary"]


def test_a_second_host_is_lost_and_its_interrupted_replacement_is_repeated(
    fleet: ThreeHosts,
) -> None:
    if fleet.master() == "node4":  # The new host must be seen to stand in for the lost one.
        fleet.play("switchover", pair="broker-a")
    lost, _ = lose_the_masters_host(fleet, "a second host is lost")
    survivors = [host for host in fleet.replicas if host != lost]
    before = fleet.read_process_ids(survivors)
    fleet.lab.add("node5", "spares")
    old_address = f"{fleet.lab.plan.host(lost).address}:9876"

    def has_a_broker_dropped_it() -> bool:
        words = ("sh", "-c", "cat /etc/broker-trio/broker-a-*.toml")
        return old_address not in fleet.lab.execute(survivors[0], *words).stdout

    with fleet.load("interrupted") as ledger:
        fleet.replace(lost, "node5")
        run, _ = fleet.begin("site")
        wait_for(has_a_broker_dropped_it, "the first step of the nameservers", 900)
        os.killpg(run.pid, signal.SIGKILL)
        run.wait()
        workers_gone(fleet.directory)
        repeated = fleet.play("site")
    assert_two_copies(ledger.judge("an interrupted replacement"))
    assert "add the nameserver on node5" in list_plan(repeated)
    assert fleet.read_process_ids(survivors) == before
    assert fleet.program("status", "--no-groups").splitlines()[-1].startswith("healthy")


def test_a_running_host_leaves_and_comes_back_although_it_has_the_master(fleet: ThreeHosts) -> None:
    wait_for_three_replicas(fleet)
    leaving = fleet.master()
    staying = [host for host in fleet.replicas if host != leaving]
    before = fleet.read_process_ids(staying)
    with fleet.load("leave and return") as ledger:
        broker_id = fleet.replicas.pop(leaving)
        fleet.nameserver_hosts.remove(leaving)
        removed = fleet.play("site")
        assert fleet.read_process_ids([leaving]) == {leaving: []}
        fleet.replicas[leaving] = broker_id
        fleet.nameserver_hosts.append(leaving)
        fleet.play("site")
    assert_two_copies(ledger.judge("a running host leaves, and comes back"))
    assert "it is the master, and switches over first" in list_plan(removed)[0]
    assert fleet.read_process_ids(staying) == before


def test_site_refuses_to_replace_all_replicas_at_once(fleet: ThreeHosts) -> None:
    replicas = fleet.replicas
    fleet.lab.add("node6", "spares")
    fleet.replicas = {"node6": 0}
    try:
        refused = fleet.play("site", good=False)
    finally:
        fleet.replicas = replicas
        fleet.lab.power_off("node6")
    assert "no replica of broker-a would stay" in refused.failures
    assert refused.changed_tasks == set()


def test_failover_promotes_the_slave_of_a_paused_pair(fleet: ThreeHosts) -> None:
    wait_for_three_replicas(fleet)
    old = fleet.master()
    with fleet.paused():
        with fleet.load("failover", *AGAIN) as ledger:
            fleet.lab.power_off(old)
            fleet.play("failover", pair="broker-a")
        report = ledger.judge("failover.yml with three replicas")
        assert report["lost"]["count"] == 0, report["reasons"]
        assert fleet.master() != old
        fleet.lab.power_on(old)
        fleet.play("rejoin", pair="broker-a")


def test_restore_brings_back_all_three_replicas(fleet: ThreeHosts) -> None:
    wait_for_three_replicas(fleet)
    with fleet.load("before the backup") as ledger:
        pass
    backups = fleet.directory / "backups"
    fleet.play("backup", pair="broker-a", backup_to=str(backups))
    (backup,) = backups.iterdir()
    fleet.program("pair", "pause", "broker-a", "--for", "10m")
    script = "systemctl stop 'broker-trio-broker@*'; rm -r /var/lib/broker-trio/broker-a-*/*"
    for host in fleet.replicas:
        fleet.lab.execute(host, "sh", "-ec", script, timeout=180)
    fleet.play("restore", pair="broker-a", **{"from": str(backup)})
    unharmed(ledger.judge("restore of three replicas"))
    wait_for_three_replicas(fleet)
    assert len(fleet.pair()["replicas"]) == 3


def test_java_follows_the_master_through_the_balancer(fleet: ThreeHosts) -> None:
    fleet.variables |= VARIABLES
    with running_haproxy(fleet, list(fleet.replicas)):
        plan = list_plan(fleet.play("site"))
        assert sum("for balancer." in line and "keep two copies" in line for line in plan) == 3
        wait_for_three_replicas(fleet)
        java = fleet.java(fleet.directory / "java", *JAVA_DEFAULTS)
        try:
            java.ask(fleet, "subscribe", KEPT, KEPT, group=KEPT, defaults="yes")
            java.ask(fleet, "queues", KEPT, count=1, ms=60_000)
            load = java.start(
                fleet, "send", "until", KEPT, 0, defaults="yes", stock="yes", pause=80
            )
            before = len(java.ask(fleet, "got", KEPT, count=100, ms=90_000))
            fleet.lab.power_off(fleet.master())
            after = len(java.ask(fleet, "got", KEPT, count=before + 300, ms=120_000))
            java.ask(fleet, "enough", KEPT)
            sent = load.result(60)

            def has_all() -> bool:
                return set(sent["acked"]) <= {one["body"] for one in java.ask(fleet, "got", KEPT)}

            wait_for(has_all, "every acknowledged message", 60)
        finally:
            java.close()
    figure("Java, HAProxy, three replicas", sends_s=sent["gap"] / 1000, failed=sent["failed"])
    assert after >= before + 300
    assert sent["gap"] < 20_000  # Without the balancer, Java waits up to 30 s for its next route.
