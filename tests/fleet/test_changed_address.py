"""A running host gets another IP address, in a cluster of DNS names and in one of addresses.

The moved host, broker-a0, has the master and one of the three nameservers. No client network
covers its new address, so the firewalls of the others must follow. Commands run on the hosts,
because only they use the lab's resolver.
"""

import json
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec
import pytest
import yaml

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import CONTROLLER, FIRST_HOST, NETWORK, HostCounts
from tests.fleet.plays import TOPIC, Fleet, booted, figure
from tests.fleet.resolver import DOMAIN, Resolver, encode_name, serve_names
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
MOVED: Final = "broker-a0"
NEW_NUMBER: Final = 100
NEW: Final = f"{NETWORK}{FIRST_HOST + NEW_NUMBER}"
HOSTS: Final = ("ns1", "ns2", "broker-a0", "broker-a1")


class MovingFleet(Fleet):
    def __init__(self, lab: Lab, bundle: Path, directory: Path) -> None:
        super().__init__(lab, bundle, directory)
        self.variables["base_client_networks"] = [CONTROLLER]
        self.variables["base_operator_networks"] = [CONTROLLER]

    def inventory(self) -> Path:
        file = super().inventory() / "hosts.yml"
        tree = yaml.safe_load(file.read_text())
        tree["all"]["children"]["nameservers"]["hosts"][MOVED] = {}
        file.write_text("---\n" + yaml.safe_dump(tree))
        return file.parent

    def shell(self, host: str, script: str) -> str:
        return self.lab.execute(host, "sh", "-ec", script, timeout=180).stdout.strip()

    def pair(self) -> dict[str, Any]:
        return json.loads(
            self.shell("ns1", "broker-trio pair status broker-a --json || true") or "{}"
        )

    def wait_until_healthy(self, seconds: float = 300.0) -> None:
        def is_healthy() -> bool:
            status = self.pair()
            return status.get("whole", False) and len(status["witnesses"]) == 3

        wait_for(is_healthy, "broker-a and all nameservers to be healthy", seconds)

    def move(self) -> None:
        """Change the address as a new DHCP lease would, and let ssh follow."""
        plan = self.lab.plan
        old = plan.host(MOVED).address
        self.lab.close_ssh_connections()
        self.shell(
            MOVED,
            f"sed -i s/{old}/{NEW}/ /etc/systemd/network/10-lab.network; sync --file-system /etc; "
            "systemctl stop systemd-networkd.socket systemd-networkd; "
            f"ip address flush dev host0; ip address add {NEW}/24 dev host0",
        )
        assert f"{old}/" not in self.shell(MOVED, "ip address")
        hosts = [
            msgspec.structs.replace(one, number=NEW_NUMBER) if one.name == MOVED else one
            for one in plan.hosts
        ]
        plan = msgspec.structs.replace(plan, hosts=tuple(hosts))
        self.lab._write_plan(plan)
        self.lab._write_access(plan)

    def send(self, text: str) -> None:
        self.shell("ns1", f"echo {text} | broker-trio produce {TOPIC} --timeout 120")

    def read(self, count: int) -> list[str]:
        command = f"broker-trio consume {TOPIC} --group moved --from-first --count {count}"
        return sorted(self.shell("ns1", command).split())


@pytest.fixture
def fleet(lab_can_run: None, bundle: Path, tmp_path: Path) -> Iterator[MovingFleet]:
    with booted("moved", HostCounts(pairs=1, nameservers=2)) as lab:
        yield MovingFleet(lab, bundle, tmp_path)


@pytest.fixture
def resolver(fleet: MovingFleet) -> Iterator[Resolver]:
    with serve_names(fleet.lab) as server:
        yield server


def test_cluster_of_names_recovers_by_itself(fleet: MovingFleet, resolver: Resolver) -> None:
    for host in HOSTS:
        fleet.host_variables[host] = {"cluster_address": f"{host}.{DOMAIN}"}
    fleet.play("site")
    fleet.wait_until_healthy()
    fleet.send("before")
    old = resolver.addresses[encode_name(f"{MOVED}.{DOMAIN}")]

    fleet.move()
    began = time.monotonic()
    resolver.addresses[encode_name(f"{MOVED}.{DOMAIN}")] = socket.inet_aton(NEW)
    wait_for(lambda: fleet.pair().get("owner"), "a master", 120)
    fleet.send("after")
    sent_s = time.monotonic() - began
    fleet.wait_until_healthy()
    figure("new address, names", sent_s=round(sent_s), healthy_s=round(time.monotonic() - began))
    assert fleet.read(2) == ["after", "before"]
    listening = fleet.shell(MOVED, "ss -Hltn")
    assert all(f"{NEW}:{port}" in listening for port in (9876, 10911, 10912, 10913))
    assert socket.inet_ntoa(old) + ":10911" not in listening

    # The lab does not wait for units that keep restarting.
    for host in HOSTS[:3]:
        fleet.lab.power_off(host)
    resolver.state = "fails"
    began = time.monotonic()
    fleet.lab.power_on(*HOSTS[:3])
    state = fleet.shell(MOVED, "systemctl list-jobs; systemctl is-system-running || true")
    figure("power on without DNS", seconds=round(time.monotonic() - began), state=state)
    resolver.state = "works"
    fleet.wait_until_healthy()


def test_one_run_of_site_follows_a_new_address(fleet: MovingFleet) -> None:
    """The pair is manual, so that the moved host stays the master and its slave must find it."""
    fleet.variables["broker_takeover"] = "manual"
    fleet.play("site")
    fleet.wait_until_healthy()
    fleet.send("before")
    old = fleet.lab.plan.host(MOVED).address

    fleet.move()
    report = json.loads(fleet.shell(MOVED, "broker-trio doctor --host --json || true"))
    failed = [one for one in report["findings"] if one["check"] == "address"]
    assert [old in one["text"] for one in failed] == [True, True], report
    assert "hangs" not in str(report)

    fleet.play("site")
    fleet.wait_until_healthy()
    fleet.send("after")
    assert fleet.read(2) == ["after", "before"]
    assert fleet.play("site").changed_tasks == set()
