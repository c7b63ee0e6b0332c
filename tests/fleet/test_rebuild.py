"""A slave whose disk is empty: rebuilt from the other copy under load, by one word of an operator.

    both count ─▶ the slave's store is gone ─▶ named ─▶ degraded, it copies ─▶ in sync

What was acknowledged is there once afterwards, the slave is in sync, and both logs are
equal byte by byte.
"""

import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from tests.fleet.output import advised_playbook, assert_brief
from tests.fleet.plays import AGAIN, TOPIC, Fleet, figure
from tests.fleet.small_cluster import Small, unharmed
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
STORES = "/var/lib/broker-trio"
NUMBERS = {"broker-a0": 1, "broker-a1": 2}
UNIT = "broker-trio-broker@broker-a-%d.service"


@pytest.fixture
def healthy(manual: Fleet) -> Iterator[Fleet]:
    """The cluster, in sync before and after. Its master does not run degraded by itself."""
    yield manual
    for host, number in NUMBERS.items():
        manual.lab.execute(host, "systemctl", "start", UNIT % number, timeout=180)


def slave_of(fleet: Fleet) -> tuple[str, str]:
    """Its host, and what it is called."""
    (host,) = NUMBERS.keys() - {fleet.master()}
    return host, f"broker-a/{NUMBERS[host]}"


def lose_the_store(fleet: Fleet, host: str) -> None:
    """As a replaced disk leaves it: the directory is there, and nothing in it; the unit stands."""
    number = NUMBERS[host]
    fleet.lab.execute(host, "systemctl", "stop", UNIT % number, timeout=180)
    fleet.lab.execute(host, "find", f"{STORES}/broker-a-{number}", "-mindepth", "1", "-delete")


def stores(fleet: Fleet) -> dict[int, dict[str, Any]]:
    """What each replica that responds keeps, by its id."""
    reported = fleet.pair()["replicas"].values()
    return {each["replica_id"]: each["kept"] for each in reported}


def log_of(fleet: Fleet, host: str, end: int) -> str:
    """sha256 of a member's commit log up to an offset, its first file's name with it."""
    script = f"""
import glob, hashlib, os
files = sorted(glob.glob("{STORES}/broker-a-{NUMBERS[host]}/commitlog/*"))
found, left = hashlib.sha256(), {end} - int(os.path.basename(files[0]))
for path in files:
    with open(path, "rb") as log:
        while left and (block := log.read(min(left, 1 << 20))):
            found.update(block)
            left -= len(block)
print(os.path.basename(files[0]), left, found.hexdigest())
"""
    return fleet.lab.execute(host, "python3", "-c", script).stdout


def equal_end(fleet: Fleet) -> int:
    """Where both logs end, once nobody writes any more."""
    ends: set[int] = set()

    def has_caught_up() -> bool:
        ends.clear()
        ends.update(each["log_end"] for each in fleet.pair()["replicas"].values())
        return len(ends) == 1

    wait_for(has_caught_up, "both logs to end at the same byte", 60)
    (end,) = ends
    return end


def test_an_empty_slave_is_rebuilt_under_load(healthy: Fleet) -> None:
    """Refused without its name, looked at, rebuilt: nothing lost, both count, equal bytes."""
    host, replica = slave_of(healthy)
    number = NUMBERS[host]
    before = stores(healthy)
    with healthy.load("rebuild") as ledger:
        lose_the_store(healthy, host)
        assert advised_playbook(healthy) == f"rejoin -e pair=broker-a -e rebuild={replica}"
        refused = healthy.play("rejoin", good=False, pair="broker-a")
        assert f"{replica} on {host} has an empty or new store, and the in-sync" in refused.failures
        assert f"-e rebuild={replica}" in refused.failures
        assert refused.changed_tasks == set()
        dry_run = healthy.play("rejoin", "--check", pair="broker-a", rebuild=replica)
        assert "plan: run broker-a/" in dry_run.output
        assert {task for _, task in dry_run.changed_tasks} == {
            "Degrade the pair if a replica is rebuilt",
            "Start stopped replicas",
        }
        assert len(stores(healthy)[3 - number]["settled"]["members"]) == 2
        play = healthy.play("rejoin", pair="broker-a", rebuild=replica)
    assert_brief("rejoin", play.output)
    report = ledger.judge("rebuild of an empty slave under load")
    figure("rebuild", seconds=round(play.seconds, 1), unavailable=report["rto_s"])
    assert report["lost"]["count"] == report["duplicated"]["count"] == 0, report["reasons"]
    healthy.wait_until_healthy()
    after = stores(healthy)
    assert after[number]["store_id"] not in {each["store_id"] for each in before.values()}
    assert set(after[3 - number]["settled"]["members"]) == {
        each["store_id"] for each in after.values()
    }
    end = equal_end(healthy)
    logs = {log_of(healthy, each, end) for each in NUMBERS}
    assert len(logs) == 1, logs
    assert logs.pop().split()[1] == "0"
    assert healthy.play("rejoin", pair="broker-a", rebuild=replica).changed_tasks == set()


def test_slave_is_replaced_by_a_host_with_another_address(small: Small) -> None:
    small.wait_until_healthy()
    old, _ = slave_of(small)
    small.lab.power_off(old)
    small.lab.add("broker-b0", "brokers")
    small.host_variables["broker-b0"] = {"broker_name": "broker-a", "broker_id": NUMBERS[old] - 1}
    small.left_out = frozenset({old})
    with small.load("new-address", *AGAIN) as ledger:
        assert advised_playbook(small) == "site"
        play = small.play("site")
    assert "plan: sends to broker-a have one copy until a slave is in sync" in play.output
    assert "restarted a server" not in play.output
    unharmed(ledger.judge("a slave at another address"))
    small.wait_until_healthy()
    before = small.master()
    small.play("switchover", pair="broker-a")
    assert small.master() != before


def test_nameserver_is_added_on_the_host_of_a_running_broker(small: Small) -> None:
    (small.directory / "inventory/more.yml").write_text("nameservers: {hosts: {broker-b0: {}}}\n")
    assert "plan: add the nameserver on broker-b0" in small.play("site").output
    words = ["topic", "route", TOPIC, *small.login, "-n", f"{small.address('broker-b0')}:9876"]
    route = subprocess.check_output(small.lab.network_command([small.cli, *words]), text=True)
    assert "broker-a" in route
