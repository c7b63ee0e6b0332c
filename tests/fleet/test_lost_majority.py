"""Three hosts have a nameserver each, and two of them a pair. A volume fails, then two hosts do.

The commands are those of docs/operating/recover.md and troubleshooting.md.
"""

import re
import shlex
from pathlib import Path

import pytest
import yaml

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import DATA_PATH, HostCounts
from tests.fleet.controller import ROOT
from tests.fleet.output import advised_playbook
from tests.fleet.plays import TOPIC, Fleet, Play
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
LAB = HostCounts(pairs=1, nameservers=1, spares=2)
SURVIVOR = "broker-a1"
LOST = ("ns1", "broker-a0")
BROKER_UNIT = "broker-trio-broker@broker-a-2"
NAMESERVER_UNIT = "broker-trio-nameserver"


class ThreeHosts(Fleet):
    hosts = (*LOST, SURVIVOR)  # The last two have the replicas.

    def inventory(self) -> Path:
        directory = super().inventory()
        tree = yaml.safe_load((directory / "hosts.yml").read_text())
        known = {}
        for group in tree["all"]["children"].values():
            known |= group["hosts"]
        brokers = {
            name: {"broker_name": "broker-a", "broker_id": broker_id}
            for broker_id, name in enumerate(self.hosts[1:])
        }
        tree["all"]["children"] = {
            "nameservers": {"hosts": {name: known[name] for name in self.hosts}},
            "brokers": {"hosts": brokers},
        }
        (directory / "hosts.yml").write_text("---\n" + yaml.safe_dump(tree))
        return directory

    @property
    def nameservers(self) -> str:
        return ";".join(f"{self.lab.plan.host(name).address}:9876" for name in self.hosts[::-1])


@pytest.fixture(scope="module")
def fleet(lab: Lab, bundle: Path, tmp_path_factory: pytest.TempPathFactory) -> ThreeHosts:
    deployed = ThreeHosts(lab, bundle, tmp_path_factory.mktemp("majority"))
    deployed.play("site")
    return deployed


def read_command(page: str, heading: str) -> list[str]:
    section = (ROOT / "docs/operating" / page).read_text().partition(f"## {heading}\n")[2]
    return shlex.split(re.findall(r"```sh\n(.*)\n", section)[0])


def type_playbook(fleet: Fleet, heading: str, *, good: bool = True) -> Play:
    _program, _option, _inventory, playbook, *words = read_command("recover.md", heading)
    return fleet.play(playbook.removeprefix("broker_trio.cluster."), *words, good=good)


def type_doctor(fleet: Fleet) -> str:
    command = read_command("troubleshooting.md", "A broker does not start")
    return " ".join(fleet.lab.ssh(SURVIVOR, *command, check=False).stdout.split())


def run_on_survivor(fleet: Fleet, script: str) -> str:
    return fleet.lab.execute(SURVIVOR, "sh", "-ec", script, timeout=180).stdout


def read_all(fleet: Fleet, *, count: int) -> set[str]:
    words = ("--group", f"reader-{count}", "--from-first", "--count", str(count))
    return set(fleet.program("consume", TOPIC, *words).split())


def test_read_only_and_missing_volumes_are_named(fleet: ThreeHosts) -> None:
    run_on_survivor(fleet, f"systemctl stop {BROKER_UNIT} {NAMESERVER_UNIT}")
    fleet.program("produce", TOPIC, text="degraded\n")
    run_on_survivor(fleet, f"mount --bind {DATA_PATH} /mnt; mount -o remount,bind,ro {DATA_PATH}")
    assert f"the file system of {DATA_PATH}/broker-a-2 is read-only" in type_doctor(fleet)

    run_on_survivor(fleet, f"umount {DATA_PATH}")
    missing = f"{DATA_PATH}/broker-a-2 does not exist"
    cause = f"{missing} on the volume at /: its own may not be mounted"
    assert cause in fleet.play("rejoin", good=False, pair="broker-a").failures
    assert cause in type_doctor(fleet)
    assert f"{missing}: mount its volume" in run_on_survivor(fleet, f"journalctl -u {BROKER_UNIT}")
    assert run_on_survivor(fleet, f"ls -A {DATA_PATH}") == ""

    run_on_survivor(fleet, f"mount --bind /mnt {DATA_PATH}; systemctl start {NAMESERVER_UNIT}")
    fleet.play("rejoin", pair="broker-a")


def test_survivor_serves_only_after_the_loss_is_shown_and_accepted(fleet: ThreeHosts) -> None:
    fleet.program("produce", TOPIC, text="before\n")
    assert fleet.master() != SURVIVOR
    for host in LOST:
        fleet.lab.power_off(host)
    assert fleet.pair()["instruction"]["verb"] == "recover"
    assert advised_playbook(fleet) == "recover_majority"
    refused = type_playbook(fleet, "See what may be lost", good=False)
    assert "may be lost: nothing, unless" in refused.output
    assert "-e accept_loss=true" in refused.failures
    unaccepted = fleet.play("recover_majority", good=False, reason="fire")
    assert "nothing was changed" in unaccepted.failures
    assert fleet.pair()["owner"] == ""

    type_playbook(fleet, "Serve from the survivor")
    fleet.program("produce", TOPIC, text="alone\n")
    assert read_all(fleet, count=3) == {"degraded", "before", "alone"}


def test_second_run_changes_nothing(fleet: ThreeHosts) -> None:
    assert type_playbook(fleet, "Serve from the survivor").changed_tasks == set()


def test_new_hosts_make_the_cluster_healthy(fleet: ThreeHosts) -> None:
    fleet.hosts = ("spare1", "spare2", SURVIVOR)
    type_playbook(fleet, "Add new hosts")
    status = fleet.pair()
    assert status["whole"], status["instruction"]
    assert [one["forgot"] for one in status["witnesses"].values()] == [False] * 3


def test_surviving_master_gets_new_hosts_with_the_old_addresses_at_once(fleet: ThreeHosts) -> None:
    assert fleet.master() == SURVIVOR
    for host in fleet.hosts[:2]:
        fleet.lab.power_off(host)
    for host in fleet.hosts[:2]:
        fleet.lab.reinstall(host)  # This keeps the data volume.
        fleet.lab.execute(host, "find", DATA_PATH, "-mindepth", "1", "-delete")
    fleet.play("recover_majority", accept_loss=True, reason="fire")
    assert fleet.pair()["whole"]


def test_returning_hosts_stand_down_and_the_new_ones_have_everything(fleet: ThreeHosts) -> None:
    for host in LOST:
        fleet.lab.power_on(host)
    old = f"{fleet.lab.plan.host(LOST[1]).address}:10911"

    def has_stood_down() -> bool:
        words = ("pair", "status", "broker-a", "--replica", old)
        return "declared lost" in fleet.program(*words, code=None)

    wait_for(has_stood_down, "the old master to stand down", 120)
    fleet.wait_until_healthy()
    assert old not in fleet.pair()["replicas"]

    fleet.lab.power_off(SURVIVOR)
    wait_for(lambda: fleet.pair()["owner"] == "broker-a/1", "a failover to the new host", 120)
    fleet.program("produce", TOPIC, text="after\n")
    assert fleet.master() == "spare2"
    assert read_all(fleet, count=4) == {"degraded", "before", "alone", "after"}
