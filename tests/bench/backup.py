"""Measures what continuous backups cost a pair, and whether a round grows with the store.

    uv run python -m tests.bench.backup [--only services|size] [--trial]

It prints the figures of docs/benchmarks/features.md. The exit code is 1 if a limit is missed.
"""

import argparse
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from broker_trio.model.access.account import CLUSTER_USER
from broker_trio.model.codes import RequestCode
from broker_trio.ops.backup.locations import open_bucket
from broker_trio.ops.text import now_ms
from tests import s3
from tests.bench import compare, peers, services
from tests.bench.integrity import median_of, show
from tests.bench.services_page import LOW_RATE, OURS, USUAL
from tests.interop import raw
from tests.interop.pairs import NAME, PROBE
from tests.waiting import wait_for

BEHIND_S_MAX = 90
P99_RATIO_MAX = 1.1
ROUND_MB = 10


class Effort(NamedTuple):
    interval_s: int = 30
    rounds: int = 3
    store_mb: tuple[int, int] = (1_000, 10_000)


class RoundCost(NamedTuple):
    seconds: float
    memory_mb: float
    uploaded_mb: float


TRIAL = Effort(interval_s=2, rounds=1, store_mb=(10, 50))
GROWTH_MAX = RoundCost(seconds=1.5, memory_mb=1.1, uploaded_mb=1.01)


class ShipProcess:
    """`backup ship` with the priority of its unit. It is stopped outside of `running`."""

    def __init__(self, stack, broker, replica, bucket_file, *options):
        directory = broker.data / f"{NAME}-{replica}"
        self._metrics = directory / "ship.prom"
        self._metrics.unlink(missing_ok=True)
        command = ["nice", "-n19", *peers.OURS, "backup", "ship", "-n", broker.nameserver, *options]
        command += ["--config", directory / "config.toml", "--backups", bucket_file]
        self.process = subprocess.Popen([*command, "--keep-days=7", "--metrics", self._metrics])
        stack.enter_context(self.process)
        stack.callback(self.process.kill)
        wait_for(self._metrics.exists, "the shipping process")
        with self.running():
            self.wait_for_round(after_s=0)

    def read(self, name):
        assert self.process.poll() is None
        text = self._metrics.read_text()
        values = dict(re.findall(r"(?m)^brokertrio_backup_(\w+)\{.*\} (\S+)", text))
        return float(values[name])

    def wait_for_round(self, after_s):
        shipped_s = partial(self.read, "shipped_timestamp_seconds")
        wait_for(lambda: shipped_s() > after_s, "a round", 900, pause_s=0.02)

    def read_peak_mb(self):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) * 1024 / 1e6

    @contextmanager
    def running(self):
        self.process.send_signal(signal.SIGCONT)
        yield
        self.process.send_signal(signal.SIGSTOP)


def measure_services(directory, bucket_file, effort):
    """Half of the turns without shipping come first and half last, so that no backlog counts."""
    if reason := peers.missing():
        sys.exit(f"{reason}. See docs/benchmarks/README.md.")
    subprocess.run([peers.PEERS, "setup"], check=True, timeout=600)
    with services.started("deployed", directory, {}, alone=True) as brokers, ExitStack() as stack:
        pair = brokers[OURS]
        run = partial(services.Load(stack, directory, pair).run, pair, services.SHAPES[USUAL])

        def run_turns(count):
            return [run(LOW_RATE, effort.interval_s) for _ in range(count)]

        run(3 * LOW_RATE, effort.interval_s // 2)
        without = run_turns((effort.rounds + 1) // 2)
        options = [f"--interval={effort.interval_s}", *sign_in(pair)]
        slave, master = (ShipProcess(stack, pair, one, bucket_file, *options) for one in (2, 1))
        with slave.running(), master.running():
            shipping = run_turns(effort.rounds)
        assert slave.read("failures_total") == master.read("failures_total") == 0
        behind_s = find_most_behind(bucket_file)
        without += run_turns((effort.rounds + 1) // 2)
    show("\n| backups | p50 of a send | p99 | range of the p99 |\n|---|---|---|---|")
    for side, turns in {"off": without, "on": shipping}.items():
        p99s = [one["send_p99_ms"] for one in turns]
        show(
            f"| {side} | {median_of(turns, 'send_p50_ms'):.1f} ms "
            f"| {statistics.median(p99s):.1f} ms | {min(p99s):.1f} to {max(p99s):.1f} ms |"
        )
    show(f"\nThe bucket was at most {behind_s:.0f} s behind.")
    ratio = median_of(shipping, "send_p99_ms") / median_of(without, "send_p99_ms")
    return {"p99": ratio <= P99_RATIO_MAX, "time behind": behind_s <= BEHIND_S_MAX}


def sign_in(pair):
    """As root on a host does."""
    secure = pair.data / "secure"
    return [
        f"--user={CLUSTER_USER}",
        f"--secret-file={secure}/inner.secret",
        f"--ca-file={secure}/ca.pem",
    ]


def find_most_behind(bucket_file):
    """Return the highest age of a backup when the next had arrived. S3 rounds its times down."""
    bucket = open_bucket(bucket_file)
    entries = bucket.list_backups(NAME)
    ages_ms = [
        bucket.objects.find_modified_ms(later.name) + 1000 - earlier.time_ms
        for earlier, later in pairwise(entries)
    ]
    return max([*ages_ms, now_ms() - entries[-1].time_ms]) / 1000


def fill(broker, megabytes):
    body = os.urandom(1_000_000)

    def is_stored():
        return connection.ask(RequestCode.SEND_MESSAGE, PROBE, body).code == 0

    with raw.connected(broker.broker) as connection:
        for _ in range(megabytes):
            wait_for(is_stored, "the disk to catch up")


def measure_round(broker, shipper):
    before = shipper.read("uploaded_bytes_total")
    fill(broker, ROUND_MB)
    filled_s = time.time()
    with shipper.running():
        shipper.wait_for_round(after_s=filled_s)
    uploaded_mb = (shipper.read("uploaded_bytes_total") - before) / 1e6
    assert shipper.read("failures_total") == 0
    assert uploaded_mb > ROUND_MB
    return RoundCost(shipper.read("round_seconds"), shipper.read_peak_mb(), uploaded_mb)


def measure_sizes(directory, bucket_file, effort):
    show("\n| store | time of a round | peak memory | uploaded |\n|---|---|---|---|")
    costs = []
    broker = peers.start_ours(directory)
    try:
        for stored_mb, wanted_mb in pairwise((0, *effort.store_mb)):
            with ExitStack() as stack:
                shipper = ShipProcess(stack, broker, 1, bucket_file, "--interval=2")
                with shipper.running():
                    fill(broker, wanted_mb - stored_mb)
                    shipper.wait_for_round(after_s=time.time())
            os.sync()
            with ExitStack() as stack:
                shipper = ShipProcess(stack, broker, 1, bucket_file, "--interval=2")
                rounds = [measure_round(broker, shipper) for _ in range(2 * effort.rounds - 1)]
            cost = RoundCost(*map(statistics.median, zip(*rounds, strict=True)))
            costs.append(cost)
            show(
                f"| {wanted_mb / 1000:g} GB | {cost.seconds:.2f} s | {cost.memory_mb:.0f} MB "
                f"| {cost.uploaded_mb:.3f} MB |"
            )
    finally:
        broker.stop()
    columns = zip(RoundCost._fields, *costs, GROWTH_MAX, strict=True)
    return {name: large <= small * growth for name, small, large, growth in columns}


def main():
    stages = {"services": measure_services, "size": measure_sizes}
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--only", choices=stages)
    parser.add_argument("--trial", action="store_true", help="run briefly, and judge nothing")
    options = parser.parse_args()
    if shutil.which("weed") is None:
        sys.exit(s3.MISSING)
    kept = {}
    with (
        tempfile.TemporaryDirectory(prefix="broker-trio-bench-") as text,
        s3.serve_s3(Path(text, "s3")) as server,
    ):
        for name in [options.only] if options.only else stages:
            bucket_file = server.write_settings(Path(text, f"{name}.toml"), name)
            kept |= stages[name](
                Path(text, name), bucket_file, TRIAL if options.trial else Effort()
            )
    show(f"\n{compare.machine()}")
    missed = [name for name, is_kept in kept.items() if not is_kept]
    if missed and not options.trial:
        sys.exit(f"missed: {', '.join(missed)}")


if __name__ == "__main__":
    main()
