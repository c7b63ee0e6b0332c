"""Starts the pairs and runs the Go program in load/ for `ceiling.py` and `peaks.py`.

Pairs are synchronous, with SYNC_FLUSH. Masters have one core, and everything else has another.
"""

import argparse
import base64
import http.client
import os
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import msgspec
import trio

from tests import releases
from tests.bench import compare, light, peers, secured
from tests.bench.services import SYNC_FLUSH, set_cores
from tests.bench.turns import say

OURS, APACHE, PREVIOUS = "ours", "apache", "previous"
SATURATION = "brokertrio_saturation_ratio"
# All clients have one address here, and a wave of reconnects overlaps with the one before it.
MANY_CONNECTIONS = {
    "BROKER_TRIO__REMOTING__CONNECTIONS_MAX": "8192",
    "BROKER_TRIO__REMOTING__CONNECTIONS_PER_ADDRESS_MAX": "8192",
}


class Outcome(msgspec.Struct):
    """The figures of one run of the load. `began` and `ended` are Unix times."""

    began: float
    ended: float  # No new work is offered after it.
    took_s: float  # until the last response and the last delivery
    master_cpu_s: float
    load_cpu_s: float
    in_time: int  # sends that were acknowledged within Java's timeout of 3 s
    late: int  # sends that were acknowledged after it
    refused: int
    received: int
    missing: int  # deliveries of acknowledged messages that did not come
    broken: int  # connections
    p50_ms: float | None = None
    p99_ms: float | None = None

    @property
    def per_s(self) -> float:
        return self.in_time / self.took_s

    @property
    def offered(self) -> int:
        return self.in_time + self.late + self.refused

    @property
    def is_complete(self) -> bool:
        return self.received > 0 and not (self.refused or self.missing or self.broken)


@dataclass
class Pair:
    """A running pair. `access` is None without TLS and accounts."""

    servers: peers.Contender
    access: secured.Access | None

    def make_command(self, **flags: object) -> list[str]:
        """The command line of the load, which runs beside the slave."""
        flags |= {"broker": self.servers.broker, "pid": self.servers.broker_pid}
        if self.access:
            flags["ca"] = self.access.directory / "ca.pem"
            flags["account"] = f"{secured.USER}:{secured.SECRET}"
            flags["admin"] = f"admin:{self.access.admin_secret}"
        program = light.loader("load")
        return [str(program), *(f"-{name}={value}" for name, value in flags.items())]

    def run(self, **flags: object) -> Outcome:
        return msgspec.json.decode(light.output(*self.make_command(**flags)), type=Outcome)

    def run_in_full(self, **flags: object) -> Outcome:
        """Like `run`, but raises `LoadError` unless all was acknowledged and delivered."""
        outcome = self.run(**flags)
        if not outcome.is_complete:
            raise peers.LoadError(f"{self.servers.name} failed under {flags}: {outcome}")
        return outcome

    def wait_until_in_sync(self) -> None:
        deadline = time.monotonic() + 180
        while not (outcome := self.run(seconds=0.5, producers=1, threads=1)).is_complete:
            if time.monotonic() > deadline:
                raise peers.LoadError(f"{self.servers.name} does not acknowledge: {outcome}")

    @contextmanager
    def proxy_on_its_own_core(self) -> Iterator[None]:
        """Let the running proxy and the master trade cores, for a load that saturates the proxy."""
        master = self.servers.broker_pid
        up = self.servers.processes[0].pid
        proxy = int(light.output("pgrep", "--parent", up, "--full", "broker_trio proxy"))
        own_core, shared_core = os.sched_getaffinity(master), os.sched_getaffinity(proxy)
        set_cores(proxy, own_core)
        set_cores(master, shared_core)
        try:
            yield
        finally:
            set_cores(proxy, shared_core)
            set_cores(master, own_core)

    def get(self, server: str, path: str, timeout_s: float = 10) -> str:
        """A page of our server with this remoting address. Raises `OSError` unless it is OK."""
        host, port = server.split(":")
        where = {"host": host, "port": int(port) + 2, "timeout": timeout_s}
        connection, headers = http.client.HTTPConnection(**where), {}
        if self.access:
            context = ssl.create_default_context(cafile=self.access.directory / "ca.pem")
            connection = http.client.HTTPSConnection(**where, context=context)
            account = base64.b64encode(f"admin:{self.access.admin_secret}".encode()).decode()
            headers["Authorization"] = f"Basic {account}"
        with closing(connection):
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            if response.status != 200:
                raise OSError(f"status {response.status}")
            return response.read().decode()


def find_values(page: str, family: str, label: str = "") -> list[float]:
    """The values of a family on a page of metrics, of the series that have the label."""
    lines = [line for line in page.splitlines() if line.startswith(f"{family}{{") and label in line]
    return [float(line.rpartition(" ")[2]) for line in lines]


class Rig:
    """Starts pairs on all cores, and then gives each process its core."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._cores = os.sched_getaffinity(0)
        self._masters_core, self._other_core = sorted(self._cores)[:2]
        stack.callback(os.sched_setaffinity, 0, self._cores)

    def start_ours(
        self, python: str, *, is_secured: bool, settings: Mapping[str, str] = {}
    ) -> Pair:
        settings = {**SYNC_FLUSH, **MANY_CONNECTIONS, **settings}
        if python != sys.executable:
            settings |= releases.ALONE
        options = ["--secure"] if is_secured else []
        with self._starting() as directory:
            servers = peers.start_ours(
                directory, *options, pair=True, settings=settings, python=python
            )
            self._stack.callback(servers.stop)
            pair = self._admit(servers, secured.Access(servers) if is_secured else None)
            pair.run(seconds=1)
        self._pin(servers)
        return pair

    def start_apache(self, access: secured.Access | None, warm: int, **properties: object) -> Pair:
        """Apache's pair, after `warm` messages. `access` is that of a secured pair of ours."""
        start = access.start_apache if access else peers.start_apache
        with self._starting() as directory:
            servers = start(directory, pair=True, **properties)
            self._stack.callback(servers.stop)
            for process in servers.processes:
                self._stack.callback(process.kill)  # A clean stop would take 12 s.
            pair = self._admit(servers, access)
            while warm > 0:
                outcome = pair.run(seconds=5)
                if not outcome.in_time:
                    raise peers.LoadError(f"Apache acknowledged nothing in time: {outcome}")
                warm -= outcome.in_time
                say(f"Apache warms up: {outcome.per_s:,.0f}/s, {max(0, warm):,} messages to go")
        self._pin(servers)
        return pair

    @contextmanager
    def _starting(self) -> Iterator[Path]:
        directory = tempfile.TemporaryDirectory(prefix="broker-trio-bench-")
        os.sched_setaffinity(0, self._cores)
        yield Path(self._stack.enter_context(directory))
        os.sched_setaffinity(0, {self._other_core})  # Loads inherit it.

    def _admit(self, servers: peers.Contender, access: secured.Access | None) -> Pair:
        if access:
            trio.run(access.add_account, servers)
        pair = Pair(servers, access)
        pair.wait_until_in_sync()
        return pair

    def _pin(self, servers: peers.Contender) -> None:
        parents = {process.pid for process in servers.processes}
        listed = subprocess.run(
            ["pgrep", "--parent", ",".join(map(str, parents))], capture_output=True, check=False
        )
        for pid in {*parents, *servers.slave_pids, *map(int, listed.stdout.split())}:
            set_cores(pid, {self._other_core})
        set_cores(servers.broker_pid, {self._masters_core})


def make_parser(description: str, *, rounds: int, seconds: float) -> argparse.ArgumentParser:
    """A parser of the options that both benchmarks have."""
    parser = argparse.ArgumentParser(description=description.splitlines()[0])
    add = parser.add_argument
    add("--rounds", type=int, default=rounds)
    add("--seconds", type=float, default=seconds, help="of each run")
    add("--sides", nargs="+", choices=(OURS, APACHE, PREVIOUS), help="who takes part")
    add(
        "--previous", metavar="PYTHON", help=f"has a release other than {releases.PREVIOUS_VERSION}"
    )
    add("--warm", type=int, default=400_000, help="messages that warm Apache up")
    add("--json", type=Path, metavar="FILE", help="gets the figures of all runs, after each")
    return parser


def prepare(options: argparse.Namespace) -> None:
    """Build and install what the sides need. Exits if the machine lacks something."""
    if shutil.which("go") is None:
        sys.exit("go is not installed. See docs/benchmarks/README.md.")
    if len(os.sched_getaffinity(0)) < 2:
        sys.exit("The benchmark needs two cores: one for the master, and one for the rest.")
    light.loader("load")
    if APACHE in options.sides:
        if reason := peers.missing():
            sys.exit(f"{reason}. See docs/benchmarks/README.md.")
        subprocess.run([peers.PEERS, "setup"], check=True, timeout=600)
    if PREVIOUS in options.sides and not options.previous:
        options.previous = releases.python_with(releases.PREVIOUS_VERSION)


class Results:
    """Prints and saves the figures of each run as they come."""

    def __init__(self, path: Path | None) -> None:
        self.runs: dict[str, dict[str, list[dict]]] = {}  # by row and side
        self._path = path
        self._about = {"machine": compare.machine(), "busy_cores": compare.busy_cores()}

    def add(self, row: str, side: str, figures: dict) -> None:
        self.runs.setdefault(row, {}).setdefault(side, []).append(figures)
        shown = " ".join(f"{name}={format_figure(value)}" for name, value in figures.items())
        say(f"{row}, {side}: {shown}")
        if self._path:
            self._path.write_bytes(msgspec.json.encode(self._about | {"runs": self.runs}) + b"\n")


def format_figure(value: object) -> str:
    if isinstance(value, float):
        return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
    return "–" if value is None else str(value)
