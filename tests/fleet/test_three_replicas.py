"""A running pair gets a third replica, works and fails with it, and loses it again, under load."""

import re
import shlex
from collections.abc import Callable
from typing import Any

import pytest

from tests.fleet.controller import ROOT, installed, tree_of_next_release
from tests.fleet.drills import drilled, found_in, left
from tests.fleet.plays import Play
from tests.fleet.small_cluster import SENT, Small, started, unharmed

pytestmark = pytest.mark.fleet

THIRD = "broker-a2"
REPLICAS = {"broker-a0": "broker-a/1", "broker-a1": "broker-a/2", THIRD: "broker-a/3"}


def change_hosts(fleet: Small, edit: Callable[[], object]) -> list[Play]:
    """Run the manual's commands for a change of hosts. `edit` stands for the operator's editor."""
    section = (ROOT / "docs/operating/scaling.md").read_text()
    plays = []
    for line in re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[0].splitlines():
        match shlex.split(line):
            case ["$EDITOR", "inventory/mine/hosts.yml"]:
                edit()
            case ["ansible-playbook", "-i", "inventory/mine", book, *words]:
                plays.append(fleet.play(book.removeprefix("broker_trio.cluster."), *words))
            case _:
                raise AssertionError(f"a command that this test cannot type: {line}")
    return plays


def hosts_by_state(fleet: Small) -> dict[str, str]:
    hosts = {host.address: host.name for host in fleet.lab.plan.hosts}
    replicas = fleet.pair()["replicas"].items()
    return {one["state"]: hosts[address.partition(":")[0]] for address, one in replicas}


def assert_two_copies(report: dict[str, Any]) -> None:
    unharmed(report)
    assert set(report["durability"]) == {"replicated_disk"}, report["durability"]


def test_site_adds_a_third_replica_without_a_restart(small: Small) -> None:
    small.wait_until_healthy()
    before = started(small)
    with small.load("add") as ledger:
        change_hosts(small, lambda: small.lab.add(THIRD, "brokers"))
    assert_two_copies(ledger.judge("a third replica is added"))
    assert started(small) == before
    assert small.pair()["whole"]
    assert set(hosts_by_state(small)) == {"owner", "slave", "learner"}


def test_a_rolling_restart_acknowledges_nothing_with_one_copy(small: Small) -> None:
    before = hosts_by_state(small)
    with small.load("restart") as ledger:
        play = small.play("restart", "--tags", "restart_brokers")
    order = [before["learner"], before["slave"], before["owner"]]
    assert re.findall(r"plan: restart \S+ on (\S+): .*keep two copies", play.output) == order
    assert {host for host, _ in play.changed_tasks} == set(order)
    assert_two_copies(ledger.judge("restart of three replicas"))
    assert small.pair()["whole"]


def test_a_changed_setting_acknowledges_nothing_with_one_copy(small: Small) -> None:
    small.variables["broker_settings"] = {"stop_grace_s": 29.0}
    before = hosts_by_state(small)
    with small.load("change") as ledger:
        play = small.play("brokers")
    restarted = re.findall(r"restarted a server on (\S+)", play.output)
    assert restarted == [before["learner"], before["slave"], before["owner"]]
    assert_two_copies(ledger.judge("a changed setting of three replicas"))


def test_upgrade_and_rollback_acknowledge_nothing_with_one_copy(small: Small) -> None:
    def read_releases() -> set[str]:
        words = ("readlink", "/opt/broker-trio/current")
        return {small.lab.execute(host, *words).stdout for host in REPLICAS}

    bundle, before = small.bundle, read_releases()
    small.bundle = installed(tree_of_next_release()).bundle
    with small.load("upgrade") as ledger:
        small.play("upgrade")
        assert not read_releases() & before
        small.play("rollback")
    small.bundle = bundle
    assert read_releases() == before
    assert_two_copies(ledger.judge("upgrade and rollback of three replicas"))


def test_the_drill_loses_the_master_and_then_its_successor(small: Small) -> None:
    learner = hosts_by_state(small)["learner"]
    made = drilled(small, "kill_two_masters")
    assert found_in(made)["two copies"] is True
    assert small.master() == learner
    assert left(small) == []


def test_rejoin_starts_a_stopped_learner_and_changes_nothing_else(small: Small) -> None:
    before = hosts_by_state(small)
    small.lab.execute(before["learner"], "systemctl", "stop", "broker-trio-broker@*")
    play = small.play("rejoin", pair="broker-a")
    assert {host for host, _ in play.changed_tasks} == {before["learner"]}
    assert small.pair()["whole"]
    assert hosts_by_state(small) == before


def test_patching_the_masters_host_acknowledges_nothing_with_one_copy(small: Small) -> None:
    master = small.master()
    with small.load("patch") as ledger:
        play = small.play("patch", "--limit", master, patch_update="none", patch_reboot="always")
    assert "a learner takes the place of the replica that reboots" in play.output
    assert_two_copies(ledger.judge("patch of one of three replicas"))
    assert hosts_by_state(small)["learner"] == master


def test_switchover_and_failback_can_name_the_learner(small: Small) -> None:
    with small.load("switchovers") as ledger:
        learner = hosts_by_state(small)["learner"]
        small.play("switchover", pair="broker-a", to=REPLICAS[learner])
        assert small.master() == learner
        learner = hosts_by_state(small)["learner"]
        small.play("failback", to=REPLICAS[learner])
        assert small.master() == learner
    assert_two_copies(ledger.judge("switchovers to the learner"))


def test_third_replica_is_removed_although_it_is_the_master(small: Small) -> None:
    small.play("failback", to=REPLICAS[THIRD])
    assert small.master() == THIRD

    def delete_host() -> None:
        small.left_out = frozenset({THIRD})

    with small.load("remove") as ledger:
        change_hosts(small, delete_host)
    assert_two_copies(ledger.judge("the third replica is removed"))
    status = small.pair()
    assert status["whole"]
    assert not any("replica_set" in one for one in status["replicas"].values())
    assert small.has(THIRD, "/var/lib/broker-trio/broker-a-3/commitlog")
    assert not small.has(THIRD, "/etc/broker-trio/broker-a-3.toml")
    assert sorted(small.read("afterwards", len(SENT))) == sorted(SENT)
