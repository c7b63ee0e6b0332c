"""Hosts have DNS names. DNS, an address and a volume come late, and nobody starts a server.

Commands run on the hosts, because only they use the lab's resolver.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import DATA_BYTES, DATA_PATH, NETWORK, HostCounts, Volume
from tests.fleet.plays import TOPIC, Fleet, booted
from tests.fleet.resolver import DOMAIN, Resolver, serve_names
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
UNITS: Final = {
    "ns1": "broker-trio-nameserver",
    "broker-a0": "broker-trio-broker@broker-a-1",
    "broker-a1": "broker-trio-broker@broker-a-2",
}
DISK: Final = "/srv/disk"
# While /etc/no-disk exists, the mount fails as it does when its device has not appeared in time.
MOUNT_DISK: Final = f"""
cat > /etc/systemd/system/disk.service <<END
[Unit]
DefaultDependencies=no
AssertPathExists=!/etc/no-disk
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
END
echo '{DISK} {DATA_PATH} none bind,nofail,x-systemd.requires=disk.service' >> /etc/fstab
mkdir -p {DATA_PATH}/broker-a-2
chmod 777 {DATA_PATH}/broker-a-2
systemctl daemon-reload
systemctl start {DATA_PATH}
"""


class NamedHosts(Fleet):
    def shell(self, host: str, script: str) -> str:
        return self.lab.execute(host, "sh", "-ec", script, timeout=180).stdout.strip()

    def show(self, host: str, name: str) -> str:
        return self.shell(host, f"systemctl show --value -p {name} {UNITS[host]}")

    def wait_for_log(self, host: str, text: str) -> None:
        journal = f"journalctl --boot -u {UNITS[host]} -o cat"
        wait_for(lambda: text in self.shell(host, journal), f"{text!r} on {host}", 300)

    def wait_until_active(self, host: str) -> None:
        wait_for(lambda: self.show(host, "ActiveState") == "active", f"the server of {host}", 300)

    def wait_until_healthy(self, seconds: float = 300.0) -> None:
        def is_healthy() -> bool:
            status = self.shell("ns1", "broker-trio pair status broker-a --json || true")
            return json.loads(status or "{}").get("whole", False)

        wait_for(is_healthy, "broker-a to be healthy", seconds)

    def set_address(self, host: str, address: str) -> None:
        self.shell(host, f"ip address flush dev host0; ip address add {address}/24 dev host0")


@pytest.fixture(scope="module")
def lab(lab_can_run: None) -> Iterator[Lab]:
    counts = HostCounts(pairs=1, nameservers=1)
    with booted("late", counts, volumes=[Volume(DISK, DATA_BYTES)]) as hosts:
        yield hosts


@pytest.fixture(scope="module")
def resolver(lab: Lab) -> Iterator[Resolver]:
    with serve_names(lab) as server:
        yield server


@pytest.fixture(scope="module")
def fleet(
    lab: Lab, resolver: Resolver, bundle: Path, tmp_path_factory: pytest.TempPathFactory
) -> NamedHosts:
    deployed = NamedHosts(lab, bundle, tmp_path_factory.mktemp("late"))
    for host in UNITS:
        deployed.host_variables[host] = {"cluster_address": f"{host}.{DOMAIN}"}
        deployed.shell(host, MOUNT_DISK)
    deployed.play("site")
    return deployed


def test_hanging_resolver_is_not_blamed_on_a_server(fleet: NamedHosts, resolver: Resolver) -> None:
    resolver.state = "hangs"
    report = fleet.shell("broker-a0", "broker-trio doctor --host --json || true")
    status = fleet.shell("broker-a0", "broker-trio pair status broker-a 2>&1 || true")
    resolver.state = "works"
    assert f"cannot resolve broker-a0.{DOMAIN}: the resolver does not respond" in report
    assert "hangs" not in report
    assert f"cannot resolve ns1.{DOMAIN}" in status


def test_servers_return_when_dns_an_address_and_a_volume_come_late(
    fleet: NamedHosts, resolver: Resolver
) -> None:
    fleet.shell("ns1", f"echo before | broker-trio produce {TOPIC}")
    fleet.shell("broker-a1", "touch /etc/no-disk")
    for host in UNITS:
        fleet.shell(host, "sync --file-system /etc")
    for host in UNITS:
        fleet.lab.power_off(host)
    resolver.state = "fails"
    for host in UNITS:
        fleet.lab.power_on(host)
    for host in UNITS:
        fleet.wait_for_log(host, "it keeps failing")
    fleet.wait_for_log("broker-a0", f"cannot resolve broker-a0.{DOMAIN}")
    fleet.wait_for_log("broker-a1", f"the volume of {DATA_PATH}/broker-a-2 is not mounted")

    fleet.shell("ns1", "systemctl stop systemd-networkd.socket systemd-networkd")
    fleet.set_address("ns1", f"{NETWORK}200")
    resolver.state = "works"
    fleet.wait_for_log("ns1", "Cannot assign requested address")
    fleet.set_address("ns1", fleet.lab.plan.host("ns1").address)
    assert fleet.shell("broker-a1", f"ls -A {DATA_PATH}/broker-a-2") == "", "on the root disk"
    fleet.shell("broker-a1", "rm /etc/no-disk")

    for host in UNITS:
        fleet.wait_until_active(host)
    fleet.wait_until_healthy()
    fleet.shell("ns1", f"echo after | broker-trio produce {TOPIC}")
    read = fleet.shell("ns1", f"broker-trio consume {TOPIC} --group late --from-first --count 2")
    assert sorted(read.split()) == ["after", "before"]


def test_server_returns_after_a_sigterm_that_systemd_did_not_send(fleet: NamedHosts) -> None:
    process = fleet.show("ns1", "MainPID")
    assert process != "0"
    fleet.shell("ns1", f"kill {process}")
    wait_for(lambda: fleet.show("ns1", "MainPID") not in {process, "0"}, "another process", 120)
    fleet.wait_until_active("ns1")


@pytest.mark.parametrize("host", ["broker-a1", "ns1"])
def test_stop_and_failed_write_stay_final(fleet: NamedHosts, host: str) -> None:
    unit = UNITS[host]
    fleet.shell(host, f"systemctl stop {unit}")
    assert fleet.show(host, "ActiveState") == "inactive"
    directory = f"/run/systemd/system/{unit}.service.d"
    drop_in = "[Service]\nExecStart=\nExecStart=/bin/sh -c 'exit 74'\n"
    fleet.shell(host, f"mkdir {directory}")
    fleet.lab.execute(host, "tee", f"{directory}/fail.conf", text=drop_in)
    fleet.shell(host, f"systemctl daemon-reload; ! systemctl start {unit}")
    assert (fleet.show(host, "ActiveState"), fleet.show(host, "ExecMainStatus")) == ("failed", "74")
