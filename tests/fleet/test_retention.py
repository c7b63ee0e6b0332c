"""`site.yml` changes the retention without a restart, and counts first what that would delete."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.controller import installed
from tests.fleet.plays import booted
from tests.fleet.small_cluster import GROUP, KEPT, Small, started

pytestmark = pytest.mark.fleet
STORE = {
    "commit_log_segment_bytes": "256 KiB",
    "message_size_max": "128 KiB",
    "delete_when_hours": [],
}
APPLIED = "broker : Apply retention, disk limits and quotas"
FIRST_SEGMENT = "/var/lib/broker-trio/broker-a-{}/commitlog/" + "0" * 20


@pytest.fixture(scope="module")
def fleet(lab_can_run: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Small]:
    """Its first segment is 200 hours old, and has a message that the group has not consumed.

    Age deletes unread messages only with `broker_disk_full: delete`.
    """
    with booted("retention", HostCounts(pairs=1, nameservers=1)) as lab:
        small = Small(lab, installed().bundle, Path(tmp_path_factory.mktemp("retention")))
        small.variables["topics"] = [{"name": KEPT, "queues": 1}]
        small.variables["broker_settings"] = {"store": STORE}
        small.variables["broker_disk_full"] = "delete"
        small.play("site")
        small.wait_until_healthy()
        small.program("group", "create", "newcomer")  # It waits for all that is sent from now on.
        small.program("produce", KEPT, text=f"{'x' * 1_000}\n" * 600)
        small.program("consume", KEPT, "--group", GROUP, "--from-first", "--count", "1")
        yield small


def in_force(fleet: Small, key: str) -> list[str]:
    addresses = [f"{fleet.address(host)}:10911" for host in fleet.members]
    return [json.loads(fleet.program("cluster", "config", one, "--json"))[key] for one in addresses]


def test_retention_changes_without_a_restart_and_never_deletes_unasked(fleet: Small) -> None:
    began = started(fleet)
    quotas = {"topic_bytes_per_s": {"clicks": "5 MiB"}}
    store = {**STORE, "retention_hours": "7d"}
    fleet.variables["broker_settings"] = {"store": store, "quotas": quotas}
    play = fleet.play("site")
    assert {(host, APPLIED) for host in fleet.members} <= play.changed_tasks
    assert "broker-a/1: store.retention_hours from 72 to 168" in play.output
    assert in_force(fleet, "fileReservedTime") == ["168", "168"]
    assert in_force(fleet, "quotas.topic_bytes_per_s") == ["{ clicks = 5242880 }"] * 2
    assert "store.retention_hours: 72 → 168" in fleet.program("events", "--kind", "change")

    fleet.program("cluster", "config", "broker-a", "--set", "retention_hours=30d")
    for number, host in enumerate(fleet.members, 1):
        fleet.lab.execute(host, "touch", "-c", "-d", "200 hours ago", FIRST_SEGMENT.format(number))
    drift = fleet.play("drift", "--check", "--diff", good=False)
    assert drift.code == 20, drift.output[-3000:]
    assert drift.changed_tasks == {(host, APPLIED) for host in fleet.members}
    assert "-store.retention_hours = 720" in drift.output

    refused = fleet.play("brokers", good=False)
    assert f"of {KEPT}, of which {GROUP} has not consumed " in refused.output, refused.output[
        -3000:
    ]
    assert refused.code != 0
    assert in_force(fleet, "fileReservedTime") == ["720", "720"]
    fleet.play("brokers", broker_delete_unread=True)
    assert in_force(fleet, "fileReservedTime") == ["168", "168"]
    assert started(fleet) == began


def test_guard_stops_a_shorter_retention_until_its_count_is_confirmed(fleet: Small) -> None:
    fleet.variables["broker_settings"]["store"]["retention_hours"] = "2d"
    refused = fleet.play("site", good=False)
    assert f"of {KEPT}, of which {GROUP} has not consumed " in refused.output, refused.output[
        -3000:
    ]
    assert "newcomer has not consumed " in refused.output
    unread = max(map(int, re.findall(r"-e broker_max_unread=(\d+)", refused.output)))
    too_few = fleet.play("brokers", good=False, broker_max_unread=unread - 1)
    assert "does not cover that" in too_few.output
    assert in_force(fleet, "fileReservedTime") == ["168", "168"]
    for number, host in enumerate(fleet.members, 1):
        file = fleet.lab.execute(host, "cat", f"/etc/broker-trio/broker-a-{number}.toml")
        assert "7d" in file.stdout or "168" in file.stdout

    confirmed = fleet.play("site", broker_max_unread=unread)
    assert in_force(fleet, "fileReservedTime") == ["48", "48"]
    assert "DELETES unread messages (broker_disk_full: delete)" in confirmed.output


def test_shorter_retention_needs_no_consent_where_unread_messages_are_kept(fleet: Small) -> None:
    del fleet.variables["broker_disk_full"]
    fleet.variables["broker_settings"]["store"]["retention_hours"] = "1d"
    play = fleet.play("site")
    assert in_force(fleet, "fileReservedTime") == ["24", "24"]
    assert "refuses sends (broker_disk_full: refuse)" in play.output


def test_guard_does_not_start_a_stopped_broker_with_stricter_settings(fleet: Small) -> None:
    host, unit = fleet.members[1], "broker-trio-broker@broker-a-2"
    fleet.lab.execute(host, "systemctl", "stop", unit)
    store = fleet.variables["broker_settings"]["store"]
    store["disk_used_ratio_force"] = 0.84
    try:
        refused = fleet.play("brokers", good=False)
    finally:
        del store["disk_used_ratio_force"]
        fleet.lab.execute(host, "systemctl", "start", unit)
    assert "cannot count them: it is not running" in refused.output, refused.output[-3000:]
    fleet.wait_until_healthy()
    assert in_force(fleet, "store.disk_used_ratio_force") == ["0.85", "0.85"]


def test_decommission_names_the_way_out_and_what_it_gives_up(fleet: Small) -> None:
    refused = fleet.play("decommission", good=False, pair="broker-a")
    assert f"no other broker has {KEPT}, and none may take it" in refused.failures
    assert f'{{"decommission_abandon": ["{KEPT}"]}}' in refused.failures
    abandon = fleet.holdings("broker-a")["only_here"]
    planned = fleet.play("decommission", "--check", pair="broker-a", decommission_abandon=abandon)
    assert re.search(rf"given up: \d+ messages of {KEPT}", " ".join(planned.output.split()))
