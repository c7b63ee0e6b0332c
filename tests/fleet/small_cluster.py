"""One small cluster for tests of playbooks that add, save and take away: a pair and a nameserver.

    small    deployed, with messages in it
    manual   the same, while its pair waits for an operator's commands

Each playbook is first tested in Ansible's check mode (`--check --diff`), which must change no host
and no epoch record. The real run must then change the same tasks on the same hosts that check mode
reported, and both must print their plan before the first change.

Each file gets a cluster of its own, and its tests run in their order.
"""

import json
import os
import re
import signal
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.plays import TOPIC, Fleet, Play
from tests.fleet.snapshots import restored
from tests.waiting import wait_for

GROUP = "billing"
KEPT = "bills"  # a topic of its own for what must still be there at the end
SENT = [f"message {number}" for number in range(200)]
CLUSTER = "lab"
PLAN = re.compile(r"^ +plan: ", re.MULTILINE)
CHANGED = re.compile(r"^changed: \[", re.MULTILINE)

# What a playbook may leave on a host. Servers create their queues and tables at any time, so those
# are in STORED instead: one may appear, but none may vanish.
TRACES = r"""
for path in /opt/broker-trio /etc/broker-trio /etc/systemd/system /etc/sysctl.d /var/backups; do
  [ -e $path ] && find $path -xdev -maxdepth 3 -printf '%p %y %m %u %l\n'
done | grep -v -e __pycache__ -e /lib
etc="/etc/broker-trio /etc/systemd/system /etc/sysctl.d /run/broker-trio"
find $etc -type f -exec sha256sum {} +
find /var/lib/broker-trio -xdev -maxdepth 3 -printf '%d %u %p\n' |
  awk '$1 < 2 || $2 != "broker-trio" || /commitlog/'
find /var/tmp -maxdepth 1 -name 'broker-trio*'
systemctl show -p Id,ActiveState,UnitFileState,MainPID 'broker-trio-*'
getent passwd broker-trio; getent group broker-trio
nft list tables
"""
STORED = "find /var/lib/broker-trio -xdev -maxdepth 3 | grep -v -E '[.](tmp|part|bak)$'"


class Small(Fleet):
    """A fleet whose inventory may leave hosts of the lab out."""

    left_out: frozenset[str] = frozenset()
    # The nameservers that clients are told of, other than all.
    known_nameservers: frozenset[str] | None = None
    members = ("broker-a0", "broker-a1")  # of broker-a, today

    def __init__(self, lab: Lab, bundle: Path, directory: Path) -> None:
        super().__init__(lab, bundle, directory)
        self.variables = {"topics": [{"name": each, "queues": 4} for each in (TOPIC, KEPT)]}

    def inventory(self) -> Path:
        directory = super().inventory()
        file = directory / "hosts.yml"
        tree = yaml.safe_load(file.read_text())
        for group in tree["all"]["children"].values():
            for name in self.left_out & set(group.get("hosts") or {}):
                del group["hosts"][name]
        file.write_text("---\n" + yaml.safe_dump(tree))
        return directory

    @property
    def hosts(self) -> list[str]:
        """Nameservers and brokers of the inventory."""
        groups = ("nameservers", "brokers")
        listed = [h.name for h in self.lab.plan.hosts if h.group in groups]
        return [name for name in listed if name not in self.left_out]

    def address(self, host: str) -> str:
        return self.lab.plan.host(host).address

    @property
    def nameservers(self) -> str:
        hosts = [h for h in self.lab.plan.hosts if h.group == "nameservers"]
        known = [h for h in hosts if h.name not in self.left_out]
        if self.known_nameservers is not None:
            known = [h for h in hosts if h.name in self.known_nameservers]
        return ";".join(f"{h.address}:9876" for h in known)

    def read(self, group: str, count: int) -> list[str]:
        """What a new group reads of the kept messages, from the first one on."""
        words = ("consume", KEPT, "--group", group, "--from-first", "--count", str(count))
        return self.program(*words).splitlines()

    def holdings(self, broker: str) -> dict[str, Any]:
        reported: dict[str, Any] = json.loads(self.program("cluster", "holdings", broker, "--json"))
        return reported

    def has(self, host: str, path: str) -> bool:
        return not self.lab.execute(host, "test", "-e", path, check=False).returncode

    def slave(self) -> str:
        """The host of broker-a's other copy."""
        (other,) = set(self.members) - {self.master()}
        return other

    def lose_stores(self) -> None:
        """Stop broker-a, and empty both of its data directories."""
        script = "systemctl stop 'broker-trio-broker@*'; rm -r /var/lib/broker-trio/broker-a-*/*"
        for host in self.members:
            self.lab.execute(host, "sh", "-ec", script)

    # -- check mode --------------------------------------------------------------------------------

    def traces(self) -> dict[str, list[str]]:
        """What a playbook could change: of each host, and of the cluster as it shows itself."""
        found = {
            host: sorted(self.lab.execute(host, "sh", "-c", TRACES, check=False).stdout.split("\n"))
            for host in self.hosts
        }
        reported = self.program("cluster", "list", "--json", code=None)
        rows = json.loads(reported or "{}").get("brokers", [])
        found["brokers"] = sorted(f"{row['broker']} {row['address']} {row['role']}" for row in rows)
        for name in sorted({row["broker"] for row in rows}):
            kept = json.loads(self.program("pair", "status", name, "--json", code=None) or "{}")
            replicas = kept.get("replicas", {}).values()
            found[name] = sorted(str(each["kept"]["settled"]["epoch"]) for each in replicas)
            route = json.loads(self.program("topic", "route", name, "--json", code=None) or "{}")
            found[name] += [str(row["perm"]) for row in route.get("brokers", [])]  # drained or not
        listed = self.program("topic", "list", "--long", "--json", code=None)
        rows = json.loads(listed or "{}").get("topics", [])
        found["topics"] = sorted(f"{row['topic']} {row['brokers']}" for row in rows)
        return found

    def stored_files(self) -> set[tuple[str, str]]:
        return {
            (host, path)
            for host in self.hosts
            for path in self.lab.execute(host, "sh", "-c", STORED, check=False).stdout.split()
        }

    def dry_run(self, book: str, *words: str, **extra: object) -> Play:
        """Run a playbook in check mode, and assert that it changed no host and no cluster state."""
        before = self.traces()
        stored_before = self.stored_files()
        dry_run = self.play(book, "--check", "--diff", *words, **extra)
        after = self.traces()
        for what, lines in before.items():
            changed = sorted(set(lines) ^ set(after[what]))
            assert not changed, (what, changed)
        assert stored_before - self.stored_files() == set()
        assert dry_run.recap["check"] is True
        return dry_run

    def rehearsed(self, book: str, *words: str, **extra: object) -> tuple[Play, Play]:
        """Run a playbook in check mode and then for real, and assert that both agree."""
        dry_run = self.dry_run(book, *words, **extra)
        play = self.play(book, "--diff", *words, **extra)
        agree(dry_run, play)
        return dry_run, play


def workers_of(directory: Path) -> list[int]:
    """The processes of playbooks that write their recaps to this directory."""
    reported, found = f"BROKER_TRIO_RECAP={directory}/".encode(), []
    for path in Path("/proc").glob("[0-9]*"):
        try:
            mine = any(
                each.startswith(reported) for each in (path / "environ").read_bytes().split(b"\0")
            )
            if mine and b"ansible-playbook" in (path / "cmdline").read_bytes():
                found.append(int(path.name))
        except OSError:  # it ended while we looked
            continue
    return found


def workers_gone(directory: Path) -> None:
    """End what killed runs have left behind on this machine."""
    for process in workers_of(directory):
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)
    wait_for(lambda: not workers_of(directory), "workers of killed runs to end", 60)


def agree(dry_run: Play, play: Play, but_for: Collection[str] = ()) -> None:
    """Assert that the run changed what check mode reported, and that the plan came first."""
    said = {one for one in dry_run.changed_tasks if one[1] not in but_for}
    done = {one for one in play.changed_tasks if one[1] not in but_for}
    only = {"said, not done": sorted(said - done), "done, not said": sorted(done - said)}
    assert only == {"said, not done": [], "done, not said": []}
    for each in (dry_run, play):
        plan, change = PLAN.search(each.output), CHANGED.search(each.output)
        assert plan is not None, each.output[-3000:]
        assert change is None or plan.start() < change.start()


def unharmed(report: dict[str, Any]) -> None:
    """No send failed, nothing is lost or doubled.

    Sends without a response in time, of which a busy machine has some, are judged by what is there.
    """
    reported = {key: report[key] for key in ("failed", "unknown", "reasons", "causes")}
    assert report["verdict"] == "pass", reported
    assert report["failed"] == 0, reported
    assert report["lost"]["count"] == report["duplicated"]["count"] == 0, reported


@pytest.fixture(scope="module")
def small(lab_can_run: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Small]:
    """Deployed, with messages of which nobody has read any."""
    counts = HostCounts(pairs=1, nameservers=1)
    with restored(Small, counts, tmp_path_factory.mktemp("small")) as fleet:
        fleet.program("produce", KEPT, text="".join(each + "\n" for each in SENT))
        yield fleet
        workers_gone(fleet.directory)


@pytest.fixture
def manual(small: Small) -> Iterator[Small]:
    """In sync, and without automatic failover."""
    small.wait_until_healthy()
    with small.paused():
        yield small


def started(fleet: Small) -> str:
    """When broker-a's processes began."""
    words = ("systemctl", "show", "-p", "ActiveEnterTimestampMonotonic")
    return "".join(
        fleet.lab.execute(host, *words, f"broker-trio-broker@broker-a-{number}").stdout
        for number, host in enumerate(fleet.members, 1)
    )
