"""A run that is killed at any task is finished by the next; the one after it changes nothing.

    bare ─▶ check mode ─▶ killed ─▶ killed ─▶ to its end            a first deployment
    a setting changes ─▶ killed ─▶ to its end ─▶ changed=0          a rolling change

BROKER_TRIO_SEED draws after how many changes a run is killed. The controller is killed with all
that it started, as by a lost terminal or power: the hosts go on with what they were told last.
"""

import os
import random
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.plays import PLAY_SECONDS, TOPIC, Fleet
from tests.fleet.small_cluster import workers_gone

pytestmark = pytest.mark.fleet
LAB = HostCounts(pairs=1, nameservers=1)
SEED = int(os.environ.get("BROKER_TRIO_SEED", "6"))


def killed_after(fleet: Fleet, changes: int, book: str = "site") -> bool:
    """Kill a playbook when `changes` tasks have changed a host; False: it was over first."""
    command, environment = fleet.command(book, "--diff")  # which names each change
    run = subprocess.Popen(
        command, env=environment, cwd=fleet.directory, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True, stdin=subprocess.DEVNULL, start_new_session=True,
    )  # fmt: skip
    assert run.stdout is not None
    lines: list[str] = []
    with run.stdout:
        for line in run.stdout:
            lines.append(line)
            changes -= line.startswith("changed: ")
            if changes <= 0:
                os.killpg(run.pid, signal.SIGKILL)
                break
    code = run.wait(PLAY_SECONDS)
    if code == -signal.SIGKILL:
        return True
    assert code == 0, "".join(lines)[-6000:]
    return False


@pytest.fixture(scope="module")
def fleet(lab: Lab, bundle: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """Hosts with nothing on them; what killed runs left behind here ends with the tests."""
    directory = tmp_path_factory.mktemp("interrupted")
    yield Fleet(lab, bundle, directory)
    workers_gone(directory)


def test_check_mode_on_bare_hosts_shows_the_full_deployment(fleet: Fleet) -> None:
    dry_run = fleet.check()
    assert all(count > 3 for count in dry_run.changed.values())
    for name in ("firewall.nft", "nameserver.toml", "broker-a-1.toml"):
        assert f"/etc/broker-trio/{name}" in dry_run.output
    assert not any(each in dry_run.output for each in (*fleet.vault.values(), "PRIVATE KEY"))


def test_killed_first_deployment_is_finished_by_the_next_run(fleet: Fleet) -> None:
    draw = random.Random(SEED)
    for _ in range(2):
        assert killed_after(fleet, draw.randint(1, 12)), "the kill came too late to prove anything"
    fleet.play("site")
    fleet.wait_until_healthy()
    fleet.program("produce", TOPIC, text="one\n")


def test_killed_rolling_change_is_finished_by_the_next_run(fleet: Fleet) -> None:
    fleet.variables["broker_settings"] = {"store": {"retention_hours": 71, "query_count_max": 63}}
    fleet.variables["nameserver_settings"] = {"routes": {"scan_interval_s": 6.0}}
    changes = random.Random(SEED).randint(1, 4)
    assert killed_after(fleet, changes), "the kill came too late to prove anything"
    fleet.play("site")
    assert fleet.play("site").changed_tasks == set()
    fleet.wait_until_healthy()
    for host, instance in (("broker-a0", "broker-a-1"), ("broker-a1", "broker-a-2")):
        text = fleet.lab.execute(host, "cat", f"/etc/broker-trio/{instance}.toml").stdout
        assert "retention_hours = 71" in text
    assert fleet.program("consume", TOPIC, "--from-first", "--count", "1") == "one\n"
