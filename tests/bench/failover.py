"""Measures how long producers wait when a pair is hurt: ours, and Apache's 5.4.0.

    uv run --extra ops python -m tests.bench.failover [--system NAME…] [--fault NAME…] [--out FILE]

    both clients steady ─▶ fault ─▶ both served ─▶ healed ─▶ healthy ─▶ both served ─▶ read back

Each system gets a lab of its own, so several of these commands may run at once, also with the same
--out. Ours has three nameservers; Apache has one, which holds its controller. Needs root, java and
the peers.

The faults are spread over the Java client's route refresh interval:

    kill        SIGKILL without a restart. Apache's controller reacts to the closed connection;
                our slave waits half a second in case the master reconnects.
    silent      The master's host drops all packets. We wait for `takeover_after_ms`, 3 s.
                Apache's controller checks every 5 s for a heartbeat older than 10 s.
    slave       The slave's host drops all packets.
    switchover  The replicas change roles on command.
    restart     Restart the slave, wait until it is in sync, switch over, restart the old master.

Apache's classic mode has no failover, so its fault is undone after 10 s, which its figures include.

The columns of the tables:

    pause        the longest time without a SEND_OK
    failed       sends that failed after the client's retries
    rates        the two clients' sends per second before the fault
    two writers  duplicate offsets, and acknowledgements from an outdated epoch
"""

import argparse
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import inf
from pathlib import Path
from typing import Final

import trio
from trio.to_thread import run_sync

from broker_trio.client.connect import connect
from broker_trio.ops.lab.plan import HostCounts
from broker_trio.ops.ledger.through_client import open_reader
from broker_trio.ops.ledger.write import LedgerWriter
from tests.bench.failover_apache import BROKERS, ApachePair, mounts
from tests.bench.failover_clients import STEADY_S, java_command, judged, served, writing
from tests.bench.failover_ours import OurPair
from tests.bench.failover_page import APACHE, FAULTS, SYSTEMS, Run, faults_of, save
from tests.bench.peers import missing
from tests.fleet.controller import ROOT, installed
from tests.fleet.plays import Fleet, booted
from tests.waiting import async_wait_for

AWAY_S: Final = 10.0  # of a classic master, which nobody replaces
PHASES_S: Final = (15, 3, 27, 9, 21)
"""Java asks for its route every 30 s from its start, so the runs spread the fault over that."""
RUN_S: Final = 420.0
READ_S: Final = 60.0
POLL_S: Final = 0.5
SCRIPT: Final = "/run/broker-trio-drill.sh"


class Bench:
    """Hurts one running pair again and again. Each fault has a topic of its name."""

    def __init__(self, system: str, pair: ApachePair | OurPair, directory: Path) -> None:
        self.system, self.pair, self.lab, self._directory = system, pair, pair.lab, directory
        self._java = [*java_command(self.lab, directory), pair.nameserver]
        text = (ROOT / "playbooks/drills/files/fault.sh").read_text()
        for host in BROKERS:
            self.lab.execute(host, "sh", "-ec", f"cat > {SCRIPT}", text=text)

    def run(self, fault: str, number: int = 1) -> Run:
        """Measure one run, and leave the pair healthy."""
        directory, began = self._directory / f"{fault}-{number}", time.monotonic()
        directory.mkdir()
        phase_s = 0 if self.system == "floating" else PHASES_S[(number - 1) % len(PHASES_S)]
        fault_ms, master = self.lab.in_network(
            lambda: trio.run(self._run, fault, phase_s, directory)
        )
        return {
            "system": self.system, "fault": fault, "run": number, **judged(directory, fault_ms),
            "moved": self.pair.master() != master, "fault_ms": fault_ms,
            "load": round(os.getloadavg()[0], 1), "processors": os.cpu_count(),
            "seconds": round(time.monotonic() - began),
        }  # fmt: skip

    async def _run(self, fault: str, phase_s: float, directory: Path) -> tuple[int, str]:
        """Write and read the ledgers. Return the time of the fault, and the master before it."""
        pair = self.pair
        with trio.fail_after(RUN_S):
            async with (
                connect(pair.nameserver) as mq,
                writing(mq, self._java, fault, directory) as writers,
            ):
                await trio.sleep(max(0, phase_s - STEADY_S))
                await until(pair.ready)
                await served(writers, STEADY_S)
                master = await run_sync(pair.master)
                fault_ms = time.time_ns() // 1_000_000
                if fault in {"switchover", "restart"}:
                    await self._maintain(master, restart=fault == "restart")
                else:
                    await self._break(fault, master, writers)
                await until(pair.is_healthy)
                await served(writers)
            async with (
                connect(pair.nameserver) as mq,
                open_reader(mq, directory / "read.cbor", fault, READ_S) as reader,
            ):
                await reader.run()
        return fault_ms, master

    async def _break(self, fault: str, master: str, writers: list[LedgerWriter]) -> None:
        """Keep a fault up until both clients are served in spite of it."""
        host = other(master) if fault == "slave" else master
        words = ("kill", self.pair.unit(host)) if fault == "kill" else ("isolate", "22")
        await self._script(host, *words)
        if self.system == "classic":
            await trio.sleep(AWAY_S)
        else:
            await served(writers)
        await self._script(host, "heal")

    async def _maintain(self, master: str, *, restart: bool) -> None:
        """Switch over; with `restart` in the steps of playbooks/tasks/restart_broker.yml."""
        pair, slave = self.pair, other(master)
        assert isinstance(pair, OurPair), "only the loss of Apache's master is measured"
        if restart:
            await self._script(slave, "restart", pair.unit(slave))
            await until(pair.is_healthy)
        await run_sync(pair.switch_over, master, slave)
        if restart:
            await self._script(master, "restart", pair.unit(master))

    async def _script(self, host: str, *words: str) -> None:
        await run_sync(lambda: self.lab.execute(host, "sh", SCRIPT, *words, timeout=RUN_S))


def other(host: str) -> str:
    """Return the host of the other replica."""
    return BROKERS[1 - BROKERS.index(host)]


async def until(holds: Callable[[], bool]) -> None:
    """Poll a query that blocks, while the clients go on."""
    await async_wait_for(lambda: run_sync(holds), "the pair", inf, pause_s=POLL_S)


@contextmanager
def started(system: str, directory: Path, bundle: Path | None) -> Iterator[Bench]:
    """Run a system on new hosts, which end with this process, however that ends."""
    directory.mkdir(parents=True)
    counts = HostCounts(pairs=1, nameservers=1 if system in APACHE else 3)
    with booted(system, counts, mounts=mounts()) as lab:
        pair: ApachePair | OurPair
        if system in APACHE:
            pair = ApachePair(lab, controller=system == "controller")
        else:
            fleet = Fleet(lab, bundle or installed().bundle, directory, secured=False)
            pair = OurPair(fleet, floating=system == "floating")
        pair.start(faults_of(system))
        yield Bench(system, pair, directory)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--system", choices=SYSTEMS, nargs="+", default=list(SYSTEMS))
    parser.add_argument("--fault", choices=FAULTS, nargs="+", default=list(FAULTS))
    parser.add_argument("--runs", type=int, default=5, help="the number of the last run")
    parser.add_argument("--first", type=int, default=1, help="the number of the first run")
    parser.add_argument("--bundle", type=Path, help="of `broker-trio bundle`; else one is made")
    parser.add_argument("--keep", type=Path, help="a folder for ledgers and logs")
    parser.add_argument("--out", type=Path, help="a JSON file into which each run is merged")
    return parser.parse_args()


def main() -> None:
    asked, unproved = arguments(), []
    if reason := missing():
        sys.exit(reason)
    with tempfile.TemporaryDirectory(prefix="broker-trio-failover-") as temporary:
        for system in asked.system:
            faults = [fault for fault in asked.fault if fault in faults_of(system)]
            runs = [(fault, n) for n in range(asked.first, asked.runs + 1) for fault in faults]
            if not runs:
                sys.stderr.write(f"no run of {system}, which has {', '.join(faults_of(system))}\n")
                continue
            directory = Path(asked.keep or temporary).absolute() / f"{system}-{os.getpid()}"
            with started(system, directory, asked.bundle) as bench:
                for fault, number in runs:
                    run = bench.run(fault, number)
                    print(json.dumps(run), flush=True)  # noqa: T201
                    if asked.out:
                        save(asked.out, run, bench.pair.settings())
                    if run["verdict"] != "pass" or run["two_writers"]:
                        unproved.append(f"{system} {fault} {number}")
    if unproved:
        sys.exit(f"the ledgers of these runs did not pass: {', '.join(unproved)}")


if __name__ == "__main__":
    main()
