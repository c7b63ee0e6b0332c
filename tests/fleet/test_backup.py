"""Saved from the slave while the pair serves; the hosts lost; restored onto others, bare ones."""

import json

import pytest

from tests.fleet.plays import figure
from tests.fleet.small_cluster import KEPT, READER, SENT, Saved, Small, agree, offsets_now, unharmed

pytestmark = pytest.mark.fleet
OTHERS = ("broker-c0", "broker-c1")


def test_backup_check_mode_names_the_source_replica(small: Small, saved: Saved) -> None:
    assert (
        f"plan: copy broker-a/{small.members.index(small.slave()) + 1} to " in saved.dry_run.output
    )
    assert "would be covered, broker-a: log 0 to " in saved.dry_run.output
    agree(saved.dry_run, saved.play)
    assert {host for host, _ in saved.play.changed_tasks} == {small.slave()}


def test_backup_reports_its_range_and_leaves_nothing_on_the_host(
    small: Small, saved: Saved
) -> None:
    manifest = json.loads((saved.directory / "manifest.json").read_text())
    assert f"broker-a: log 0 to {manifest['end']} of broker-a/" in saved.play.output
    names = {each["path"] for each in manifest["files"]}
    assert {"config/topics.json", "config/consumerOffset.json", "about/pair.json"} <= names
    assert manifest["end"] > sum(map(len, SENT))
    found = small.lab.execute(small.slave(), "find", "/var/backups/broker-trio", "-type", "f")
    assert found.stdout == ""


def test_backup_refuses_a_partial_limit_and_an_unhealthy_pair(small: Small, saved: Saved) -> None:
    slave, master = small.slave(), small.master()
    part = small.play("backup", "--limit", master, good=False, pair="broker-a")
    assert "is to be copied and --limit leaves out its host" in part.failures
    unit = f"broker-trio-broker@broker-a-{small.members.index(slave) + 1}"
    small.lab.execute(slave, "systemctl", "stop", unit)
    try:
        sick = small.play("backup", good=False, pair="broker-a")
    finally:
        small.lab.execute(slave, "systemctl", "start", unit)
    assert "broker-a is not healthy: " in sick.failures
    assert "-e backup_from=broker-a/N copies one replica anyway" in sick.failures
    small.wait_until_healthy()


def test_a_store_is_never_restored_over(small: Small, saved: Saved) -> None:
    """The hosts have one: refused, also by a dry run, nothing changed."""
    wanted = {"pair": "broker-a", "from": str(saved.directory)}
    for words in ((), ("--check",)):
        refused = small.play("restore", *words, good=False, **wanted)
        assert "/var/lib/broker-trio/broker-a-1 has a store" in refused.failures
        assert refused.changed_tasks == set()
    for limit, text in ((small.master(), "leaves out"), (",".join(small.members), "ns1")):
        part = small.play("restore", "--limit", limit, good=False, **wanted)
        assert "--limit leaves out " in part.failures
        assert text in part.failures


def test_lost_hosts_come_back_on_others(small: Small, saved: Saved) -> None:
    """The nameserver knows the lost pair; the restored store is a new one to it, with everything
    that was acknowledged before the backup, and the group's offsets."""
    before = {each["kept"]["store_id"] for each in small.pair()["replicas"].values()}
    for number, host in enumerate(OTHERS):
        small.lab.add(host, "brokers")
        small.host_variables[host] = {"broker_name": "broker-a", "broker_id": number}
    for host in small.members:
        small.lab.power_off(host)
    small.left_out |= set(small.members)
    small.members = OTHERS
    dry_run, play = small.rehearsed("restore", pair="broker-a", **{"from": str(saved.directory)})
    figure("restore of a pair onto other hosts", seconds=round(play.seconds, 1))
    assert "plan: broker-a from " in dry_run.output
    after = {each["kept"]["store_id"] for each in small.pair()["replicas"].values()}
    assert not before & after
    assert small.pair()["instruction"]["verb"] == "ok"
    assert offsets_now(small) == saved.offsets
    assert set(small.read("after-restore", len(SENT))) == set(SENT)
    rest = ("consume", KEPT, "--group", READER, "--from-first", "--count", str(len(SENT) - 90))
    assert len(set(small.program(*rest).splitlines()) & set(SENT)) == len(SENT) - 90
    unharmed(saved.ledger.judge("restored"))


def test_a_restored_pair_serves_and_is_not_restored_twice(small: Small, saved: Saved) -> None:
    """The same backup again changes nothing; the firewalls of all hosts learn the new addresses."""
    small.program("produce", KEPT, text="and on\n")
    again = small.play("restore", pair="broker-a", **{"from": str(saved.directory)})
    assert "Create the store from the backup" not in {task for _, task in again.changed_tasks}
    small.play("hosts")
    assert small.play("site").changed_tasks == set()
    small.wait_until_healthy()
