"""Builds and runs the Go program in ../load, which is so cheap that the server is the limit."""

import functools
import re
import subprocess
from pathlib import Path

import msgspec

from broker_trio.cli.up.secure import ADMIN
from tests.bench.harness.servers import SECRET, USER, Cluster
from tests.interop import cache

SOURCES = Path(__file__).parents[1] / "load"
LOAD_S_MAX = 300
UNAUTHENTICATED = re.compile(r'status 40100|"code":16\b|check signature failed')


class LoadError(RuntimeError):
    """A message of a load was not acknowledged or not delivered."""


class Outcome(msgspec.Struct):
    """The figures of one run of the load. `began` and `ended` are Unix times."""

    began: float
    ended: float  # when the last work was offered
    took_s: float  # until the last response and the last delivery
    cpu_s: dict[str, float]  # of "load", "master" and, if there is one, "proxy"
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
    def is_complete(self) -> bool:
        return self.received > 0 and not (self.refused or self.missing or self.broken)

    def list_figures(self) -> dict[str, float]:
        """Rate and latency, and each process's CPU time for a message and its share of a core."""
        figures = {"per_s": self.per_s, "p50_ms": self.p50_ms, "p99_ms": self.p99_ms}
        for name, seconds in self.cpu_s.items():
            figures[f"{name}_us"] = 1e6 * seconds / (self.in_time + self.late)
            figures[f"{name}_percent"] = 100 * seconds / self.took_s
        return figures


@functools.cache
def build() -> Path:
    def compile_into(directory: Path) -> None:
        cache.run(["go", "build", "-buildvcs=false", "-o", str(directory), "."], SOURCES)

    cache.require("go")
    return cache.built("bench-load", sorted(SOURCES.iterdir()), compile_into) / "load"


def make_command(cluster: Cluster, **flags: object) -> list[str]:
    usual = {"broker": cluster.master.address, "master-pid": cluster.master.pid}
    if cluster.proxy:
        usual["proxy-pid"] = cluster.proxy.pid
    if cluster.secure:
        usual["ca"] = cluster.ca_file
        usual["account"] = f"{USER}:{SECRET}"
        usual["admin"] = f"{ADMIN}:{cluster.secrets[ADMIN]}"
    return [str(build()), *(f"-{name}={value}" for name, value in (usual | flags).items())]


def offer(cluster: Cluster, **flags: object) -> Outcome:
    """Run a load of which the servers may refuse any part."""
    command = make_command(cluster, **flags)
    done = subprocess.run(command, capture_output=True, text=True, timeout=LOAD_S_MAX, check=False)
    if done.returncode != 0:
        raise LoadError(f"{type(cluster).__name__} under {flags}: {done.stderr.strip()[:1_000]}")
    return msgspec.json.decode(done.stdout, type=Outcome)


def complete(cluster: Cluster, **flags: object) -> Outcome:
    """Run a load, and raise `LoadError` unless every message was acknowledged and delivered."""
    outcome = offer(cluster, **flags)
    if not outcome.is_complete:
        raise LoadError(f"{type(cluster).__name__} under {flags}: {outcome}")
    return outcome


def require_signatures(cluster: Cluster, **flags: object) -> None:
    """Fail unless a wrong secret is refused: a server that checks nothing would look cheap."""
    try:
        offer(cluster, **flags, account=f"{USER}:wrong", seconds=0.1)
    except LoadError as error:
        if not UNAUTHENTICATED.search(str(error)):
            raise
    else:
        raise LoadError(f"{type(cluster).__name__} accepts a wrong secret")
