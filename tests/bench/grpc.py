"""Measures the gRPC proxy and pop beside Apache 5.4.0 with its proxy, for docs/benchmarks/grpc.md.

    uv run python -m tests.bench.grpc [--scale 1] [--workers 1]

The official Java client loads both in turns. Only a run at scale 1 writes the page.
"""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

from broker_trio.broker.failover.rules import IN_SYNC_S
from broker_trio.client import blocking
from tests.bench import compare, peers
from tests.bench.turns import say
from tests.docs.markdown import table
from tests.interop import cache
from tests.interop.driver import ClientError
from tests.interop.grpc.clients import GrpcClient, no_dns, start_driver
from tests.interop.grpc.site import GrpcSite
from tests.ports import take_port
from tests.waiting import wait_for

PAGE = peers.ROOT / "docs" / "benchmarks" / "grpc.md"
BEGIN, END = "<!-- written by tests.bench.grpc -->\n", "<!-- end of the measurement -->\n"
WARM_UP, COUNT = 20_000, 20_000  # messages of each load
JIT_WARM_UP = 60_000  # further sends to Apache, whose cost settles after about 100,000 messages
SAMPLES = 3  # of redeliveries and of failovers
INVISIBLE_S = 2
LOADS = {
    "produce": "sends, 64 threads",
    "push": "push consumer",
    "simple": "simple consumer, 4 threads",
}


@dataclass
class Proxied:
    """A nameserver and a broker, with a proxy in front."""

    cluster: peers.Contender
    endpoint: str
    pid: int
    ready_s: float

    @property
    def pids(self) -> list[int]:
        """The proxy's processes."""
        children = Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split()
        return [self.pid, *map(int, children)]

    def resident_mb(self) -> float:
        texts = [Path(f"/proc/{pid}/status").read_text() for pid in self.pids]
        return max(int(re.search(r"VmRSS:\s+(\d+)", text)[1]) for text in texts) * 1_024 / 1e6


def is_ready(port: int) -> bool:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with suppress(OSError), opener.open(f"http://127.0.0.1:{port}/readyz", timeout=5):
        return True
    return False


def start_proxy(
    cluster: peers.Contender,
    directory: Path,
    workers: int,
    *,
    script: Path = peers.PEERS,
    starts: int = 2,
) -> Proxied:
    """Start it so many times: the earlier starts fill caches, and the last is timed."""
    port, log = take_port(), directory / "out.log"
    directory.mkdir()
    if cluster.name == "apache":
        command = [script, "proxy", port, cluster.nameserver, directory]
        command.append("minInvisibleTimeMillsForRecv=1000")
    else:
        (directory / "proxy.toml").write_text(
            f'listen = "127.0.0.1:{port}"\nnameservers = ["{cluster.nameserver}"]\n'
            f'workers = {workers}\n[http]\naddress = "127.0.0.1:{port + 2}"\n'
        )
        command = [*peers.OURS, "proxy", "--config", directory / "proxy.toml"]
    for number in range(1, starts + 1):
        log.write_text("")
        began = time.monotonic()
        process = peers.begin(command, directory)
        cluster.processes.append(process)
        while "startup successfully" not in log.read_text() and not is_ready(port + 2):
            assert process.poll() is None, log.read_text()[-2_000:]
            assert time.monotonic() < began + 240, f"the proxy is not ready: {command}"
            time.sleep(0.01 if cluster.name == "ours" else 0.1)
        if number < starts:
            process.terminate() if cluster.name == "ours" else process.kill()
            process.wait()
    return Proxied(cluster, f"127.0.0.1:{port}", process.pid, time.monotonic() - began)


def create(cluster: peers.Contender, topics: list[str], groups: list[str]) -> None:
    with blocking.connect(cluster.nameserver, call_timeout_s=30) as mq:
        admin, names = mq.client.admin, mq.client.session.nameservers
        wait_for(lambda: mq.wait(names.cluster_info).broker_addr_table, "the broker", 240)
        for topic in topics:
            mq.wait(admin.topics.create, topic, {}, attributes="+message.type=NORMAL")
            wait_for(lambda topic=topic: topic in mq.wait(names.topics), f"topic {topic}")
        for group in groups:
            mq.wait(admin.groups.create, group, {})


def load(proxied: Proxied, kind: str, **options: object) -> dict:
    """One run of the load generator. `cpu_us` is the CPU time of proxy and broker per message."""
    pids = ",".join(map(str, [proxied.cluster.broker_pid, *proxied.pids]))
    options |= {"endpoint": proxied.endpoint, "pids": pids, "group": kind}
    done = subprocess.run(
        [peers.PEERS, "grpc-load", kind, *(f"{key}={value}" for key, value in options.items())],
        capture_output=True, text=True, timeout=600, check=False,
    )  # fmt: skip
    if done.returncode != 0:
        raise peers.LoadError(f"{kind} at {proxied.cluster.name}: {done.stderr[-2_000:]}")
    figures = peers.checked(json.loads(done.stdout))
    say(f"{proxied.cluster.name}: {figures}")
    return figures | {"cpu_us": sum(figures["pids_cpu_us"])}


def lateness_s(driver, proxied: Proxied, samples: int) -> float:
    """The worst lateness of a redelivery, from before the request that sets its invisible time."""
    options = {"endpoint": proxied.endpoint, "topics": "Late", "group": "late", "plaintext": 1}
    with (
        closing(GrpcClient(driver, "producer", options)) as producer,
        closing(GrpcClient(driver, "simple", options | {"wait_s": 10})) as consumer,
    ):
        message, found = producer.send("Late", "late"), []
        wait_for(consumer.receive, "the first delivery")
        for _ in range(samples + 1):
            due = time.monotonic() + INVISIBLE_S
            consumer.ask("change", message=message, invisible_s=INVISIBLE_S)
            wait_for(consumer.receive, "the redelivery")
            found.append(time.monotonic() - due)
    return max(found[1:])  # the first one loads classes


def failover(driver, directory: Path, samples: int) -> tuple[float, int]:
    """The longest pause, and the failures, of a producer with one send in flight and no retries."""
    pauses, failed = [], 0
    with ExitStack() as stack:
        site = GrpcSite(directory, None, stack)
        topic = site.topic()
        options = site.access | {"topics": topic, "attempts": 1, "timeout_s": 3}
        producer = stack.enter_context(closing(GrpcClient(driver, "producer", options)))

        def is_sent() -> bool:
            nonlocal failed
            try:
                producer.send(topic, "probe")
            except ClientError:
                failed += 1
                return False
            return True

        for number in range(samples):
            if number:  # a pair that was in sync only briefly waits a minute for its next failover
                time.sleep(IN_SYNC_S + 1)
            for _ in range(100):
                producer.send(topic, "before")
            with site.master_killed():
                began = time.monotonic()
                while not is_sent():
                    assert time.monotonic() < began + 60, "no send succeeds after the failover"
                pauses.append(time.monotonic() - began)
    return max(pauses), failed


def beside_apache(directory: Path, driver, scale: float, workers: int) -> list[list[str]]:
    counts = {"warmup": int(WARM_UP * scale), "count": int(COUNT * scale)}
    with ExitStack() as stack:
        ours = peers.start_ours(directory / "ours")
        stack.callback(ours.stop)
        apache = peers.start_apache(
            directory / "apache", os.environ["JDK_JAVA_OPTIONS"], **peers.PATIENT
        )
        stack.callback(apache.stop)
        stack.callback(lambda: [process.kill() for process in apache.processes])  # saves 12 s
        both = []
        for cluster in (ours, apache):
            create(cluster, ["Warm", "Load", "Late"], ["push", "simple", "late"])
            both.append(start_proxy(cluster, directory / f"{cluster.name}-proxy", workers))
        load(both[1], "produce", topic="Warm", warmup=0, count=int(JIT_WARM_UP * scale))
        rows = []
        for kind, what in LOADS.items():
            found = [load(one, kind, topic="Load", **counts) for one in both]
            rows.append(row(what, "{:,.0f}/s", *(one["per_second"] for one in found)))
            cost = "… CPU time of proxy and broker per message"
            rows.append(row(cost, "{:,.0f} µs", *(one["cpu_us"] for one in found)))
        late = [lateness_s(driver, one, SAMPLES if scale >= 1 else 1) for one in both]
        memory = [one.resident_mb() for one in both]
    return [
        *rows,
        row("resident memory of a proxy process", "{:,.0f} MB", *memory),
        row("start until ready", "{:.2f} s", *(one.ready_s for one in both)),
        row("a redelivery is late by at most", "{:.2f} s", *late),
    ]


def row(what: str, form: str, ours: float, theirs: float) -> list[str]:
    """A ratio above 1 favours us. Figures of a few hundredths are too coarse for one."""
    ratio = "–"
    if min(ours, theirs) >= 0.05:
        ratio = f"{ours / theirs if form.endswith('/s') else theirs / ours:.2f}"
    return [what, form.format(ours), form.format(theirs), ratio]


def main(arguments: list[str] | None = None) -> str:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--scale", type=float, default=1.0, help="of the numbers of messages")
    parser.add_argument("--workers", type=int, default=1, help="processes of our proxy")
    options = parser.parse_args(arguments)
    if reason := peers.missing():
        sys.exit(reason)
    for command in ("proxy", "grpc-load"):
        cache.fetch_for(command, peers.PEERS)
    scale, busy = options.scale, compare.busy_cores()
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        directory = Path(name)
        stack.enter_context(patch.dict(os.environ, JDK_JAVA_OPTIONS=no_dns(directory)))
        with closing(start_driver("java", directory / "driver")) as driver:
            rows = beside_apache(directory, driver, scale, options.workers)
            pause_s, failed = failover(driver, directory / "pair", SAMPLES if scale >= 1 else 1)
    rows.append(["master killed: longest pause of sends", f"{pause_s:.2f} s", "–", "–"])
    rows.append(["… failed sends", str(failed), "–", "–"])
    parts = [
        table(["", "ours", "Apache", "ratio"], rows),
        f"`--workers {options.workers}`, version {compare.machine()}. "
        f"Other processes used {busy:.2f} cores before the run.\n",
    ]
    text = "\n\n".join(parts)
    say(text)
    if scale == 1:
        page = PAGE.read_text()
        PAGE.write_text(page[: page.index(BEGIN)] + BEGIN + text + page[page.index(END) :])
    return text


if __name__ == "__main__":
    main()
