"""Measures the load of ordinary services beside Apache RocketMQ, and writes the pages that show it.

    uv run python -m tests.bench.services [--only STAGE] [--rounds 5] [--trial]

The load is that of `peers services`; the brokers take turns in each round. Data and pages are saved
after each stage. The exit code is 1 if a stage failed, as it does for one failed send.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import msgspec

from tests.bench import compare, peers, secured, services_page
from tests.bench.java_load import JavaClient
from tests.bench.services_page import (
    APACHE,
    CALM,
    FLOODED,
    LOW_RATE,
    OURS,
    QUOTA,
    USUAL,
    Point,
    Stage,
)

SHAPES = {
    USUAL: "producers=8 threads=4 topics=16 groups=4",
    "2 producers, 1 topic": "producers=2 threads=4 topics=1 groups=1",
    "50 producers, 100 topics": "producers=50 threads=1 topics=100 groups=4",
}
FLOOD_THREADS = 64
SYNC_FLUSH = {"BROKER_TRIO__STORE__FLUSH_DISK_TYPE": "SYNC_FLUSH"}
STAGES = ("deployed", "pair", "single", "quota")


class Effort(NamedTuple):
    """Apache's brokers need `warm_s` of full load before their cost settles; secured, twice."""

    rounds: int = 5
    seconds: int = 4
    warm_s: int = 75


TRIAL = Effort(1, 1, 1)


class Load:
    """One JVM that loads the brokers in one shape. Its options are those of `peers services`."""

    def __init__(
        self, stack: ExitStack, directory: Path, broker: peers.Contender, shape: str
    ) -> None:
        home = broker.load_environment.get("PEERS_HOME", peers.HOME)
        path = f"{directory}:{home}/classes:{home}/lib/*"
        if not (directory / "WarmServices.class").exists():
            source = Path(__file__).with_name("WarmServices.java")
            subprocess.run(["javac", "-cp", path, "-d", directory, source], check=True, timeout=300)
        options = broker.load_environment.get("JDK_JAVA_OPTIONS", "").split()
        options += ["-Xms1g", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-Drocketmq.serialize.type=JSON"]
        self._java = JavaClient(
            stack, directory, *options, "-cp", path, "WarmServices", *shape.split()
        )

    def run(self, broker: peers.Contender, rate: int, seconds: int, flood: int = 0) -> dict:
        """One round; rate 0 is as fast as possible. Raises `LoadError` for a failed send."""
        before = self._cpu_s(broker)
        response = self._java.ask(f"{broker.nameserver} {rate} {seconds} {flood}")[-1]
        figures = peers.checked(json.loads(response[1:]))
        return figures | {
            f"{part}_us": round(1e6 * (used - before[part]) / figures["messages"])
            for part, used in self._cpu_s(broker).items()
        }

    def _cpu_s(self, broker: peers.Contender) -> dict[str, float]:
        pids = broker.broker_pid, *broker.slave_pids
        return {
            "broker": sum(map(peers.cpu_s, pids)),
            "kernel": sum(peers.cpu_s(pid, kernel_only=True) for pid in pids),
            "master": broker.cpu_s(),
            "client": self._java.cpu_s(),
        }


def in_turns(sides: dict, rounds: int) -> dict[str, list[dict]]:
    """Call each side once a round, in an order that alternates."""
    runs = {side: [] for side in sides}
    for number in range(rounds):
        for side in list(sides)[:: -1 if number % 2 else 1]:
            runs[side].append(sides[side]())
    return runs


@contextmanager
def started(
    mode: str, directory: Path, settings: dict[str, str], *, alone: bool = False
) -> Iterator:
    """Ours and, unless `alone`, Apache's brokers in a mode, once they acknowledge in full."""
    is_pair, is_secured = mode != "single", mode == "deployed"
    settings = settings | (SYNC_FLUSH if is_pair else {})
    with ExitStack() as stack:
        options = ["--secure"] * is_secured
        ours = peers.start_ours(directory / "ours", *options, pair=is_pair, settings=settings)
        stack.callback(ours.stop)
        access, brokers = secured.Access(ours) if is_secured else None, {OURS: ours}
        if not alone:
            start = access.start_apache if access else peers.start_apache
            brokers[APACHE] = start(directory / "apache", pair=is_pair, **peers.PATIENT)
            stack.callback(brokers[APACHE].stop)
        environment = secured.signing_load(directory / "load") if access else {}
        for broker in brokers.values():
            broker.load_environment = environment
            access.admit(broker) if access else peers.wait_route(broker)
        yield brokers


def compare_in(mode: str, directory: Path, effort: Effort) -> Iterator[Point]:
    """The highest rate, and latencies at fixed rates. Other shapes are left to the open modes."""
    shapes = [USUAL] if mode == "deployed" else list(SHAPES)
    with started(mode, directory, {}) as brokers:
        if mode == "deployed":
            effort = effort._replace(warm_s=2 * effort.warm_s)
        for shape in shapes:
            with ExitStack() as stack:
                load = Load(stack, directory, brokers[OURS], SHAPES[shape])
                yield from _points(load, brokers, shape, effort, has_curve=mode == "deployed")


def _points(
    load: Load, brokers: dict, shape: str, effort: Effort, *, has_curve: bool
) -> Iterator[Point]:
    seconds = effort.seconds

    def point(rate: int, share: float = 0.0) -> Point:
        sides = {
            side: lambda broker=broker: load.run(broker, rate, seconds)
            for side, broker in brokers.items()
        }
        runs = in_turns(sides, effort.rounds)
        memory = {side: round(broker.memory() / 1e6) for side, broker in brokers.items()}
        return Point(shape, rate, share, runs, memory)

    load.run(brokers[OURS], 0, 3 * seconds)
    load.run(brokers[APACHE], 0, effort.warm_s if shape == USUAL else 3 * seconds)
    yield (highest := point(0))
    yield point(LOW_RATE)
    theirs = statistics.median(run["per_second"] for run in highest.runs[APACHE])
    for share in (0.25, 0.5, 0.75, 1.0) if has_curve else (0.5,):
        yield point(round(theirs * share), share)


def flood(directory: Path, effort: Effort) -> Iterator[Point]:
    """Our deployed pair at the low rate, with and without a producer that floods beyond a quota."""
    quota = {"BROKER_TRIO__QUOTAS__TOPIC_MESSAGES_PER_S": f"{{Flooded = {QUOTA}}}"}
    with started("deployed", directory, quota, alone=True) as brokers, ExitStack() as stack:
        ours = brokers[OURS]
        load = Load(stack, directory, ours, f"{SHAPES[USUAL]} producers=9 spare=1")
        load.run(ours, 0, 2 * effort.seconds, FLOOD_THREADS)
        sides = {
            side: lambda threads=threads: load.run(ours, LOW_RATE, 2 * effort.seconds, threads)
            for side, threads in ((CALM, 0), (FLOODED, FLOOD_THREADS))
        }
        runs = in_turns(sides, effort.rounds)
        if not all(run["flood_refused"] for run in runs[FLOODED]):
            raise peers.LoadError(f"the flood did not reach its quota: {runs[FLOODED]}")
        yield Point(USUAL, LOW_RATE, 0.0, runs, {})


def measure(name: str, effort: Effort) -> Stage:
    before, began = compare.busy_cores(), time.monotonic()
    with tempfile.TemporaryDirectory(prefix="broker-trio-bench-") as text:
        directory = Path(text)
        points = list(
            flood(directory, effort) if name == "quota" else compare_in(name, directory, effort)
        )
    sys.stderr.write(f"{name} took {time.monotonic() - began:.0f} s\n")
    return Stage(compare.machine(), effort.rounds, max(before, compare.busy_cores()), points)


def save(measured: dict[str, Stage], docs: Path) -> None:
    """Replace these stages in the data, keep the others, and write the pages."""
    data = docs / "benchmarks" / "services.json"
    known = msgspec.json.decode(data.read_bytes(), type=dict[str, Stage]) if data.exists() else {}
    known |= measured
    data.write_bytes(msgspec.json.encode(known) + b"\n")
    services_page.write({name: known[name] for name in STAGES if name in known}, docs)


def main(arguments: list[str] | None = None) -> dict[str, Stage]:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--only", choices=STAGES, action="append", help="keep the other stages")
    parser.add_argument("--rounds", type=int, default=Effort().rounds)
    parser.add_argument("--trial", action="store_true", help="one short round; nothing is saved")
    options = parser.parse_args(arguments)
    if reason := peers.missing():
        sys.exit(f"{reason}. See docs/benchmarks/README.md.")
    subprocess.run([peers.PEERS, "setup"], check=True, timeout=600)
    stages, failed = {}, []
    for name in options.only or STAGES:
        try:
            stages[name] = measure(name, TRIAL if options.trial else Effort(options.rounds))
        except Exception:  # noqa: BLE001 -- it is reported, and the other stages still run
            failed.append(f"--only {name} was not measured: see the traceback above")
            traceback.print_exc()
            continue
        if not options.trial:
            save(stages, peers.ROOT / "docs")
    sys.stdout.write(services_page.tables(stages))
    if failed:
        sys.exit("\n".join(failed))
    return stages


if __name__ == "__main__":
    main()
