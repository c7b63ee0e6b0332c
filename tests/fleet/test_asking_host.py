"""Playbooks in a secured cluster whose first hosts have no settings, so that they cannot sign in.

broker-a0, broker-a1   decommissioned, and still in the inventory
ns1                    wiped, then without power, in the last tests
"""

import json
from pathlib import Path

import pytest

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.plays import TOPIC, Fleet

pytestmark = pytest.mark.fleet
LAB = HostCounts(pairs=2, nameservers=3)
MEMBERS = {"broker-b0": "broker-b-1", "broker-b1": "broker-b-2"}


@pytest.fixture(scope="module")
def shrunk(lab: Lab, bundle: Path, tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    """Deployed; then the inventory's first pair was decommissioned."""
    fleet = Fleet(lab, bundle, tmp_path_factory.mktemp("shrunk"))
    fleet.play("site")
    fleet.play("decommission", pair="broker-a")
    fleet.program("produce", TOPIC, text="kept\n")
    return fleet


def test_remaining_pair_is_reachable_after_a_decommission(shrunk: Fleet) -> None:
    """The decommissioned host itself is refused, as an unknown host is."""
    words = ("broker-trio", "cluster", "list", "-n", shrunk.nameservers)
    assert shrunk.lab.execute("broker-a0", *words, check=False).returncode != 0
    assert "on broker-b0 is the master" in shrunk.play("status", "--limit", "brokers").output
    assert shrunk.play("rejoin", pair="broker-b").changed_tasks == set()
    dry_run = shrunk.play("decommission", "--check", pair="broker-b", decommission_abandon=[TOPIC])
    assert "plan: drain broker-b" in dry_run.output


def test_the_other_pair_is_saved_and_restored(shrunk: Fleet, tmp_path: Path) -> None:
    """Its message is there again after both stores were lost."""
    shrunk.play("backup", pair="broker-b", backup_to=str(tmp_path))
    (saved,) = tmp_path.iterdir()
    for host, instance in MEMBERS.items():
        shrunk.lab.execute(host, "systemctl", "stop", f"broker-trio-broker@{instance}", timeout=180)
        shrunk.lab.execute(
            host, "find", f"/var/lib/broker-trio/{instance}", "-mindepth", "1", "-delete"
        )
    shrunk.play("restore", pair="broker-b", **{"from": str(saved)})
    assert shrunk.program("consume", TOPIC, "--from-first", "--count", "1") == "kept\n"


def test_a_wiped_nameserver_is_passed_over(shrunk: Fleet) -> None:
    """Its host has neither the command nor settings."""
    shrunk.lab.execute("ns1", "systemctl", "stop", "broker-trio-nameserver")
    shrunk.lab.execute("ns1", "rm", "-r", "/etc/broker-trio", "/opt/broker-trio")
    shrunk.play("switchover", pair="broker-b")
    assert "broker-b/2 on broker-b1 is the master" in shrunk.play("owners").output


def test_a_failover_passes_over_a_nameserver_without_power(shrunk: Fleet) -> None:
    """It needs no `--limit`."""
    replicas = json.loads(shrunk.program("pair", "status", "broker-b", "--json"))["replicas"]
    (slave,) = (each["replica_id"] for each in replicas.values() if each["state"] == "slave")
    shrunk.lab.power_off("ns1")
    shrunk.lab.power_off("broker-b1" if slave == 1 else "broker-b0")
    assert f"broker-b/{slave} is master" in shrunk.play("failover", pair="broker-b").output
    shrunk.program("produce", TOPIC, text="afterwards\n")
