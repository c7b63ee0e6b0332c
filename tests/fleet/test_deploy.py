"""From bare hosts to a running cluster, and what check mode and an edited file show.

test_install_page.py and test_journey.py prove that a second run changes nothing.
"""

import json
from pathlib import Path

import pytest

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.plays import TOPIC, Fleet, Play, figure

pytestmark = pytest.mark.fleet
CONFIG = "/etc/broker-trio/broker-a-1.toml"
LAB = HostCounts(pairs=1, nameservers=2)


@pytest.fixture(scope="module")
def bare(lab: Lab, bundle: Path, tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    """Booted hosts with nothing of ours on them."""
    return Fleet(lab, bundle, tmp_path_factory.mktemp("fleet"))


@pytest.fixture(scope="module")
def deployment(bare: Fleet) -> Play:
    return bare.play("site")


@pytest.fixture
def fleet(bare: Fleet, deployment: Play) -> Fleet:
    return bare


def test_check_mode_on_bare_hosts_shows_the_full_deployment(bare: Fleet) -> None:
    """`--check --diff` ends well where nothing is installed, changes nothing, and names files."""
    bare_check = bare.check()
    assert all(count > 3 for count in bare_check.changed.values())
    for path in ("/etc/broker-trio/firewall.nft", "/etc/broker-trio/nameserver.toml", CONFIG):
        assert path in bare_check.output
    assert not any(each in bare_check.output for each in (*bare.vault.values(), "PRIVATE KEY"))


def test_a_first_deployment_serves(fleet: Fleet, deployment: Play) -> None:
    """Everybody is up at the end, each with its role; the plan was printed first."""
    assert deployment.code == 0
    figure("deploy", hosts=len(fleet.lab.plan.hosts), seconds=round(deployment.seconds, 1))
    assert "plan: 4 deployed with " in deployment.output
    brokers = json.loads(fleet.program("cluster", "list", "--json"))["brokers"]
    assert sorted(broker["role"] for broker in brokers) == ["master", "slave"]
    assert fleet.pair()["instruction"]["verb"] == "ok"


def test_check_mode_names_only_the_edited_file(fleet: Fleet) -> None:
    """A real run restores the file and restarts nothing."""
    before = fleet.lab.execute("broker-a0", "cat", CONFIG).stdout
    fleet.lab.execute("broker-a0", "sed", "-i", "s/^log_json.*/log_json = false/", CONFIG)
    drift = fleet.check()
    assert drift.changed_tasks == {("broker-a0", "broker : Render configuration and unit")}
    differences = [line for line in drift.output.splitlines() if line.startswith("+++ after")]
    assert differences == [f"+++ after: {CONFIG}"]
    assert "-log_json = false" in drift.output
    assert fleet.lab.execute("broker-a0", "cat", CONFIG).stdout != before
    fleet.play("brokers")
    assert fleet.lab.execute("broker-a0", "cat", CONFIG).stdout == before


def test_our_client_produces_and_consumes(fleet: Fleet) -> None:
    """Through any nameserver, from a machine that is no host of the cluster."""
    fleet.program("produce", TOPIC, text="one\ntwo\n")
    reported = fleet.program("consume", TOPIC, "--from-first", "--count", "2")
    assert len(reported.splitlines()) == 2


@pytest.mark.parametrize("host", ["ns1", "broker-a0"])
def test_units_are_ready_and_files_are_private(fleet: Fleet, host: str) -> None:
    """What a host looks like: enabled units, no secret that others can read."""
    unit = "broker-trio-nameserver" if host == "ns1" else "broker-trio-broker@broker-a-1"
    assert fleet.lab.execute(host, "systemctl", "is-active", unit).stdout == "active\n"
    assert fleet.lab.execute(host, "systemctl", "is-enabled", unit).stdout == "enabled\n"
    owner = fleet.lab.execute(host, "systemctl", "show", "-p", "User", unit).stdout
    assert owner == "User=broker-trio\n"
    directories = ["/etc/broker-trio/secrets", "/etc/broker-trio/tls"]
    modes = fleet.lab.execute(host, "find", *directories, "-printf", r"%y %m %u:%g\n").stdout
    assert set(modes.splitlines()) == {"d 750 root:broker-trio", "f 640 root:broker-trio"}


def test_a_client_needs_tls_and_an_account(fleet: Fleet) -> None:
    """`secure` and site.yml close a cluster; root on one of its hosts needs no option."""
    assert "speaks TLS only" in fleet.refusal("topic", "list")
    assert "account" in fleet.refusal("topic", "list", f"--ca-file={fleet.ca_file}")
    assert TOPIC in fleet.lab.execute("broker-a1", "broker-trio", "topic", "list").stdout
