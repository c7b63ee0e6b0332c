"""Watches what a peak must not disturb: a quiet service, and the health of the pair."""

import math
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import msgspec

from tests.bench.harness import go_load, machine
from tests.bench.harness.servers import Cluster, OurCluster
from tests.waiting import let_last, wait_for

QUIET = {"kind": "quiet", "name": "Quiet", "producers": 2, "threads": 500, "topics": 4, "rate": 100}
HEALTH_CHECK_S = 2  # as long as our own commands wait for a server's page
POLL_S = 0.5
POLLS_PER_SCRAPE = 6  # A scrape is work for the master, too.


class Send(msgspec.Struct):
    """One send of the quiet service. `due` is a Unix time."""

    due: float
    latency_ms: float
    is_answered: bool
    is_acknowledged: bool


def find_latency_ms(sends: list[Send], percentile: int) -> float:
    """The percentile of the acknowledged sends; infinite if there is none."""
    latencies = sorted(send.latency_ms for send in sends if send.is_acknowledged)
    return latencies[len(latencies) * percentile // 100] if latencies else math.inf


class QuietService:
    """Two producers that send 100 messages a second, and their consumers."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self._list_sends()  # It responds once it has begun to send.

    def _list_sends(self) -> list[Send]:
        self._process.stdin.write(b"\n")
        self._process.stdin.flush()
        if not (line := self._process.stdout.readline()):
            raise go_load.LoadError(f"the quiet service exited with {self._process.wait()}")
        return msgspec.json.decode(line, type=list[Send])

    def wait_for_sends(self, begin: float, end: float) -> list[Send]:
        """The sends that were due between two Unix times, once they have their responses."""

        def list_due() -> list[Send]:
            return [send for send in self._list_sends() if begin <= send.due < end]

        let_last("the rest of the period", max(0, end - time.time()))
        wait_for(lambda: all(send.is_answered for send in list_due()), "the quiet service's sends")
        return list_due()


@contextmanager
def quiet_service(cluster: Cluster, **flags: object) -> Iterator[QuietService]:
    command = go_load.make_command(cluster, **QUIET | flags)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            yield QuietService(process)
        finally:
            process.kill()


class Health:
    """What has changed at a pair since it was healthy."""

    def __init__(self, pair: OurCluster) -> None:
        self.changes: set[str] = set()
        self.memory_mb = 0.0
        self._pair = pair
        self._before = self._read_state()
        if not all(values[0] for values in self._before.values()):
            raise go_load.LoadError(f"the pair is not healthy before the peak: {self._before}")

    def _read_state(self) -> dict[str, tuple[float, float]]:
        """For each subject a gauge, and a counter that shows changes between two scrapes."""
        master = self._pair.get(self._pair.master, "/metrics")
        nameserver = self._pair.get(self._pair.nameserver, "/metrics")

        def total(page: str, family: str, label: str = "") -> float:
            series = [one for one in page.splitlines() if one.startswith(f"brokertrio_{family}{{")]
            return sum(float(one.rpartition(" ")[2]) for one in series if label in one)

        return {
            "epoch": (total(master, "epoch"), total(master, "role_changes_total")),
            "in sync": (
                total(master, "replication_replicas", 'state="in_sync"'),
                total(master, "replication_attached_total"),
            ),
            "routes": (total(nameserver, "ns_brokers"), total(nameserver, "ns_expirations_total")),
        }

    def poll(self, *, scrapes: bool) -> None:
        self.memory_mb = max(self.memory_mb, machine.memory_mb(self._pair.master.pid))
        for role, broker in zip(("master", "slave"), self._pair.brokers, strict=True):
            try:
                self._pair.get(broker, "/readyz", HEALTH_CHECK_S)
            except OSError as error:
                self.changes.add(f"/readyz of the {role} ({error})")
        if scrapes:
            try:
                state = self._read_state()
            except OSError as error:
                self.changes.add(f"/metrics ({error})")
            else:
                self.changes |= {name for name in state if state[name] != self._before[name]}


@contextmanager
def watched(pair: OurCluster) -> Iterator[Health]:
    health, is_over = Health(pair), threading.Event()

    def keep_polling() -> None:
        count = 0
        while not is_over.wait(POLL_S):
            count += 1
            health.poll(scrapes=count % POLLS_PER_SCRAPE == 0)

    with ThreadPoolExecutor(1) as pool:
        polling = pool.submit(keep_polling)
        try:
            yield health
        finally:
            is_over.set()
        polling.result()
    health.poll(scrapes=True)
