"""Saved from the slave while the pair serves; the hosts lost; restored onto others, bare ones."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.fleet.controller import installed
from tests.fleet.output import advised_playbook, assert_brief
from tests.fleet.plays import Ledger, Play
from tests.fleet.small_cluster import CLUSTER, KEPT, SENT, Small, agree, unharmed
from tests.releases import COMMITS, PREVIOUS_VERSION
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
OTHERS = ("broker-c0", "broker-c1")
READER = "bookkeeping"  # It has read a part of the kept messages.


@dataclass
class Saved:
    """A backup on the controller, its runs, and what had been acknowledged before it."""

    dry_run: Play
    play: Play
    directory: Path
    ledger: Ledger
    offsets: dict[str, int]  # the group's offset in each queue of the kept messages


def offsets_now(fleet: Small) -> dict[str, int]:
    """Where the reader is in each queue, as the master says."""
    reported = fleet.program("offset", "show", READER, "--topic", KEPT, "--json")
    rows = json.loads(reported)["queues"]
    return {str(row["queue"]): row["consumer_offset"] for row in rows if row["consumer_offset"] > 0}


def offsets_on_disk(fleet: Small) -> dict[str, int]:
    """The same in the slave's file, which it writes every five seconds."""
    host = fleet.slave()
    number = fleet.members.index(host) + 1
    file = f"/var/lib/broker-trio/broker-a-{number}/config/consumerOffset.json"
    text = fleet.lab.execute(host, "cat", file, check=False).stdout
    table = re.search(
        rf'"{KEPT}@{READER}":\{{([^}}]*)\}}', text
    )  # numbers are Apache's keys: no JSON
    offsets = re.findall(r"(\d+):(\d+)", table[1] if table else "")
    return {queue: int(offset) for queue, offset in offsets if int(offset) > 0}


@pytest.fixture(scope="module")
def saved(small: Small) -> Saved:
    """A backup of broker-a under load: what was acknowledged before it, and how far a group was."""
    path = small.directory / "backups"
    with small.load("kept") as ledger:
        pass
    small.program("consume", KEPT, "--group", READER, "--from-first", "--count", "90")
    offsets = offsets_now(small)
    assert sum(offsets.values()) == 90, offsets
    wait_for(lambda: offsets_on_disk(small) == offsets, "offsets on the slave's disk", 120)
    with small.load("beside-backup"):
        dry_run = small.dry_run("backup", pair="broker-a", backup_to=str(path))
        assert not path.exists()
        play = small.play("backup", pair="broker-a", backup_to=str(path))
    (directory,) = path.iterdir()
    return Saved(dry_run, play, directory, ledger, offsets)


def test_backup_shares_pieces_with_the_previous_one_unless_it_is_full(
    small: Small, tmp_path: Path
) -> None:
    options = {"backup_to": str(tmp_path), "backup_piece_bytes": 16_384}
    small.play("backup", **options)
    small.play("backup", **options)
    small.play("backup", backup_full=True, **options)
    first, second, full = (
        {piece.stat().st_ino for piece in backup.glob("log/*")}
        for backup in sorted(tmp_path.iterdir())
    )
    assert len(first) == len(full) > 1
    assert first & second
    assert not full & (first | second)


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


def test_backup_refuses_a_limit_without_the_source_replica(small: Small) -> None:
    refused = small.play("backup", "--limit", small.master(), good=False, pair="broker-a")
    assert "is to be copied and --limit leaves out its host" in refused.failures


def test_backup_refuses_an_unhealthy_pair(small: Small) -> None:
    slave = small.slave()
    unit = f"broker-trio-broker@broker-a-{small.members.index(slave) + 1}"
    small.lab.execute(slave, "systemctl", "stop", unit)
    try:
        refused = small.play("backup", good=False, pair="broker-a")
    finally:
        small.lab.execute(slave, "systemctl", "start", unit)
    assert "broker-a is not healthy: " in refused.failures
    assert "-e backup_from=broker-a/N copies one replica anyway" in refused.failures
    small.wait_until_healthy()


@pytest.mark.parametrize(
    ("limit", "left_out"), [("broker-a0", "broker-a1"), ("broker-a0,broker-a1", "ns1")]
)
def test_restore_refuses_a_partial_limit(
    small: Small, saved: Saved, limit: str, left_out: str
) -> None:
    wanted = {"pair": "broker-a", "from": str(saved.directory)}
    refused = small.play("restore", "--limit", limit, good=False, **wanted)
    assert f"--limit leaves out {left_out}" in refused.failures


def test_a_store_is_never_restored_over(small: Small, saved: Saved) -> None:
    refused = small.play("restore", good=False, pair="broker-a", **{"from": str(saved.directory)})
    assert "/var/lib/broker-trio/broker-a-1 has a store" in refused.failures
    assert refused.changed_tasks == set()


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
    assert advised_playbook(small) == "restore -e pair=broker-a -e from=BACKUP_DIRECTORY"
    dry_run, play = small.rehearsed("restore", pair="broker-a", **{"from": str(saved.directory)})
    assert "plan: broker-a from " in dry_run.output
    assert "broker-a is ready: its log ends at " in play.output
    after = {each["kept"]["store_id"] for each in small.pair()["replicas"].values()}
    assert not before & after
    assert small.pair()["instruction"]["verb"] == "ok"
    assert offsets_now(small) == saved.offsets
    assert set(small.read("after-restore", len(SENT))) == set(SENT)
    rest = ("consume", KEPT, "--group", READER, "--from-first", "--count", str(len(SENT) - 90))
    assert len(set(small.program(*rest).splitlines()) & set(SENT)) == len(SENT) - 90
    unharmed(saved.ledger.judge("restored"))
    small.program("produce", KEPT, text="and on\n")


def test_second_restore_keeps_newer_messages(small: Small, saved: Saved) -> None:
    small.play("restore", pair="broker-a", **{"from": str(saved.directory)})
    assert set(small.read("after-second-restore", len(SENT) + 1)) == {*SENT, "and on"}


def test_site_follows_the_restored_pair_to_its_new_addresses(small: Small) -> None:
    small.play("site")
    rules = small.lab.execute("ns1", "cat", "/etc/broker-trio/firewall.nft").stdout
    assert [host for host in OTHERS if small.address(host) not in rules] == []
    small.program("produce", KEPT, text="and after site\n")


def test_destroyed_cluster_comes_back_from_its_backup(small: Small, saved: Saved) -> None:
    """The nameserver is bare too. The restore leaves its proxy to site.yml, and says so."""
    small.play("destroy", cluster=CLUSTER)
    restore = small.play("restore", pair="broker-a", **{"from": str(saved.directory)})
    assert set(small.read("after-destroy", len(SENT))) == set(SENT)
    assert "then run the playbook site" in restore.output
    assert_brief("restore", restore.output)
    small.play("site")
    small.wait_until_healthy()
    proxy = small.lab.execute("ns1", "systemctl", "is-active", "broker-trio-proxy")
    assert proxy.stdout == "active\n"


def test_damaged_backup_is_restored_only_if_its_loss_is_accepted(
    small: Small, tmp_path: Path
) -> None:
    small.program("topic", "create", "invoices", "--queues", "1")
    small.program("produce", "invoices", text="earlier\nit will rot\nlater\n")
    small.play("backup", backup_to=str(tmp_path))
    (directory,) = tmp_path.iterdir()
    (piece,) = (path for path in directory.glob("log/*") if b"it will rot" in path.read_bytes())
    piece.write_bytes(piece.read_bytes().replace(b"it will rot", b"it has rott"))
    small.lose_stores()

    options = {"pair": "broker-a", "from": str(directory)}
    refused = small.play("restore", good=False, **options)
    assert "add -e accept_loss=true" in refused.failures
    assert not small.has(small.members[0], "/var/lib/broker-trio/broker-a-1/commitlog")

    small.play("restore", accept_loss=True, restore_timeout="10m", progress_seconds=5, **options)
    words = ("consume", "invoices", "--group", "after-damage", "--from-first")
    assert small.program(*words).splitlines() == ["earlier", "later"]
    assert set(small.read("after-damage", len(SENT))) == set(SENT)


def test_hosts_with_the_previous_release_are_restored_and_backed_up(
    small: Small, saved: Saved
) -> None:
    first, second = small.members
    left = "/var/backups/broker-trio/left"
    small.play("backup", backup_from="broker-a/1", backup_fetch=False, backup_folder=left)
    name = small.lab.execute(first, "ls", left).stdout.strip()
    small.play("destroy", cluster=CLUSTER)
    options = {
        "from": f"{left}/{name}",
        "runtime_bundle": installed(COMMITS[PREVIOUS_VERSION]).bundle,
    }
    small.play("restore", pair="broker-a", from_host=True, **options)
    assert set(small.read("on-the-old-release", len(SENT))) == set(SENT)

    small.dry_run("backup", backup_to=str(saved.directory.parent))
    small.play("backup", backup_to=str(saved.directory.parent))
    assert len(list(saved.directory.parent.glob("*/manifest.json"))) == 2
    small.play("brokers", broker_backup_schedule="yearly")
    small.lab.execute(second, "systemctl", "start", "broker-trio-backup@broker-a-2")
    assert "broker-a-2" in small.lab.execute(second, "ls", "/var/backups/broker-trio").stdout
    for host in small.members:
        assert (
            PREVIOUS_VERSION
            in small.lab.execute(host, "readlink", "/opt/broker-trio/current").stdout
        )
