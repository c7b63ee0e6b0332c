"""Two pairs crosswise on two hosts, a disk for each broker; and our modules called by hand.

broker-a0   broker-a-1 (master) on the data volume, broker-b-2 on a second disk
broker-a1   broker-a-2                            , broker-b-1 (master)
"""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from broker_trio.model.pair import PairState
from broker_trio.ops.lab.faults import Faults
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.controller import operator_environment, run
from tests.fleet.plays import COMMAND_SECONDS, TOPIC, Fleet, figure
from tests.fleet.small_cluster import unharmed
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
LAB = HostCounts(pairs=1, nameservers=1)
HOSTS = ("broker-a0", "broker-a1")
PAIRS = ("broker-a", "broker-b")
SECOND = "/srv/second"
MOUNT = f"mkdir -p {SECOND} && mount -t tmpfs -o size=2g tmpfs {SECOND}"


@pytest.fixture(scope="module")
def crowded(lab: Lab, bundle: Path, tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    """Deployed with `broker_disks`, and the brokers that `init --pairs 2` lays out."""
    for host in HOSTS:
        lab.execute(host, "sh", "-c", MOUNT)
    fleet = Fleet(lab, bundle, tmp_path_factory.mktemp("crowded"))
    fleet.variables["broker_disks"] = ["/var/lib/broker-trio", SECOND]
    first, second = (lab.plan.host(host).address for host in HOSTS)
    layout = (f"--nameservers={lab.plan.host('ns1').address}", f"--broker={first},{second}")
    run(fleet.cli, "init", "layout", *layout, "--pairs=2", cwd=fleet.directory)
    written = yaml.safe_load((fleet.directory / "layout/hosts.yml").read_text())
    fleet.host_variables = written["brokers"]["hosts"]
    figure("deploy two brokers a host", seconds=round(fleet.play("site").seconds, 1))
    return fleet


def wait_healthy(fleet: Fleet, pair: str) -> None:
    """Until `pair status` tells the operator to do nothing."""

    def healthy() -> bool:
        reported = fleet.program("pair", "status", pair, "--json", code=None)
        return bool(reported) and json.loads(reported)["instruction"]["verb"] == "ok"

    wait_for(healthy, f"{pair} to be healthy", 120)


def master_hosts(fleet: Fleet) -> list[str]:
    """The host of each pair's master; "" where it has none."""
    names = {host.address: host.name for host in fleet.lab.plan.hosts}
    found = []
    for pair in PAIRS:
        status = json.loads(fleet.program("pair", "status", pair, "--json", code=None))
        masters = [at for at, one in status["replicas"].items() if one["state"] == PairState.MASTER]
        found.append(names[masters[0].partition(":")[0]] if masters else "")
    return found


def by_hand(fleet: Fleet, module: str, *words: str, **values: object) -> tuple[dict[str, Any], str]:
    """`ansible ns1 -m MODULE -a …`, as the module's page shows it; its result, and all
    its output.
    """
    program = fleet.controller.program("ansible")
    given = json.dumps({"nameservers": fleet.nameservers.split(";"), **values})
    command = [program, "ns1", "-i", str(fleet.inventory()), "-b", *words]
    done = subprocess.run(
        [*command, "-m", f"broker_trio.cluster.{module}", "-a", given],
        cwd=fleet.directory, capture_output=True, text=True,
        check=False, timeout=COMMAND_SECONDS, stdin=subprocess.DEVNULL,
        env={
            **operator_environment(),
            "ANSIBLE_HOME": str(fleet.directory / "ansible"),
            "ANSIBLE_CALLBACK_RESULT_FORMAT": "json",
        },
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    result: dict[str, Any]
    result, _ = json.JSONDecoder().raw_decode(done.stdout.partition(" => ")[2])
    return result, done.stdout


def test_each_broker_has_its_own_name_ports_and_disk(crowded: Fleet) -> None:
    """Four brokers of two pairs; each store on the disk that its turn gives it."""
    rows = json.loads(crowded.program("cluster", "list", "--json"))["brokers"]
    ports = {(row["broker"], row["address"].rpartition(":")[2]) for row in rows}
    assert ports == {("broker-a", "10911"), ("broker-b", "10921")}
    assert len(rows) == 4
    for number, host in enumerate(HOSTS, 1):
        directories = (f"/var/lib/broker-trio/broker-a-{number}", f"{SECOND}/broker-b-{3 - number}")
        for directory in directories:
            kind = crowded.lab.execute(
                host, "findmnt", "-n", "-o", "FSTYPE", "-T", directory
            ).stdout
            assert ("tmpfs" in kind) == directory.startswith(SECOND), (directory, kind)
            assert "config" in crowded.lab.execute(host, "ls", directory).stdout
    for pair in PAIRS:
        wait_healthy(crowded, pair)
    assert master_hosts(crowded) == list(HOSTS)


def test_both_take_messages_and_a_restart_of_all_harms_none(crowded: Fleet) -> None:
    """Each broker is restarted by itself, also beside its neighbour on the same host."""
    with crowded.load("restart") as ledger:
        play = crowded.play("restart")
    figure("restart of two pairs on two hosts", seconds=round(play.seconds, 1))
    unharmed(ledger.judge("two brokers a host restarted under load"))
    rows = json.loads(crowded.program("topic", "describe", TOPIC, "--json"))["queues"]
    assert {row["broker"] for row in rows if row["messages"]} == set(PAIRS)


def test_a_broker_that_is_killed_takes_no_neighbour_with_it(crowded: Fleet) -> None:
    """systemd brings it back; the other one of that host did not notice."""

    def process(instance: str) -> str:
        unit = f"broker-trio-broker@{instance}"
        words = ("systemctl", "show", "-p", "MainPID", "--value", unit)
        return crowded.lab.execute("broker-a0", *words).stdout.strip()

    killed, spared = process("broker-b-2"), process("broker-a-1")
    crowded.lab.execute("broker-a0", "kill", "-KILL", killed)
    wait_for(lambda: process("broker-b-2") not in {killed, "0"}, "it to come back", 120)
    wait_healthy(crowded, "broker-b")
    assert process("broker-a-1") == spared


def test_failback_puts_the_masters_back_after_a_host_returns(crowded: Fleet) -> None:
    """While the host is cut off, it fails and names the replica."""
    for pair in PAIRS:
        wait_healthy(crowded, pair)
    faults = Faults(crowded.lab)
    faults.cut("broker-a0")
    try:
        wait_for(lambda: master_hosts(crowded) == ["broker-a1"] * 2, "the failover", 120)
        refused = crowded.play("failback", good=False, failback_timeout=0)
        assert "broker-a/1 on broker-a0 cannot become the master" in refused.failures
    finally:
        faults.heal()
    with crowded.load("failback") as ledger:
        assert crowded.play("failback").changed_tasks
    assert ledger.judge("failback under load")["verdict"] == "pass"
    assert master_hosts(crowded) == list(HOSTS)
    assert crowded.play("failback").changed_tasks == set()


@pytest.mark.parametrize(
    ("module", "first", "then"),
    [
        (
            "rmq_apply",
            {"kind": "topic", "entries": [{"name": "parcels", "queues": 4}]},
            {"kind": "topic", "entries": [{"name": "parcels", "queues": 6}]},
        ),
        (
            "rmq_apply",
            {"kind": "group", "entries": [{"name": "porters", "retries": 5}]},
            {"kind": "group", "entries": [{"name": "porters", "retries": 7}]},
        ),
        (
            "rmq_command",
            {"words": ["cluster", "drain", "broker-b"], "options": {"quiet_for": 1}},
            {"words": ["cluster", "undrain", "broker-b"]},
        ),
    ],
)
def test_modules_by_hand(
    crowded: Fleet, module: str, first: dict[str, Any], then: dict[str, Any]
) -> None:
    """A dry run says the change and makes none; a run makes it once; a diff shows both states."""
    dry_run, output = by_hand(crowded, module, "--check", "--diff", **first)
    assert dry_run["changed"], output
    assert "--- before" in output
    assert by_hand(crowded, module, **first)[0]["changed"]
    assert by_hand(crowded, module, **then)[0]["changed"]
    again, output = by_hand(crowded, module, **then)
    assert not again["changed"], output
