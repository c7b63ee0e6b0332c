"""Measures 10,000 active lite topics beside Apache 5.5.1, for docs/benchmarks/lite.md.

    uv run python -m tests.bench.lite [--names 10000] [--seconds 8]

The official Java client loads first ours, then Apache's, each behind its own gRPC proxy. Only a run
with the defaults writes the page.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

from broker_trio.client import blocking
from tests.bench import compare, peers
from tests.bench.grpc import END, row, start_proxy
from tests.bench.turns import say
from tests.docs.markdown import table
from tests.interop import cache
from tests.interop.grpc.clients import no_dns
from tests.waiting import wait_for

PAGE = peers.ROOT / "docs" / "benchmarks" / "lite.md"
BEGIN = "<!-- written by tests.bench.lite -->\n"
PARENT = "Chats"
GROUP = "bots"
NAMES = 10_000
SECONDS = 8  # of each measured phase
RATE = 300  # messages a second while the delivery time is measured
WARM_UP_PHASES = 2.5  # for both alike, since the client's JVM compiles meanwhile too
ROWS = (
    ("subscriptions", "{:,.0f}/s", "subscribed_per_second"),
    ("first messages, which create the lite topics", "{:,.0f}/s", "created_per_second"),
    ("messages sent and delivered", "{:,.0f}/s", "per_second"),
    ("… CPU time of proxy and broker per message", "{:,.0f} µs", "cpu_us"),
    (f"delivery time at {RATE}/s, p50", "{:,.1f} ms", "p50_ms"),
    ("… p99", "{:,.1f} ms", "p99_ms"),
    ("anonymous memory of the broker", "{:,.0f} MB", "memory_mb"),
    ("open files of the broker", "{:,.0f}", "files"),
)
FAULTS = (
    ("failed sends", "failed"),
    ("messages not delivered 40 s after the end", "missing"),
    ("messages out of order", "out_of_order"),
)


def start(name: str, directory: Path, stack: ExitStack) -> peers.Contender:
    if name == "ours":
        cluster = peers.start_ours(directory)
        stack.callback(cluster.stop)
        return cluster
    settings = {"enableLmq": "true", "enableMultiDispatch": "true", **peers.PATIENT}
    java = os.environ["JDK_JAVA_OPTIONS"]
    cluster = peers.start_apache(directory, java, script=cache.PEERS, **settings)
    stack.callback(cluster.stop)
    stack.callback(lambda: [process.kill() for process in cluster.processes])  # saves 12 s
    return cluster


def create(cluster: peers.Contender) -> None:
    with blocking.connect(cluster.nameserver, call_timeout_s=30) as mq:
        admin = mq.client.admin
        nameservers = mq.client.session.nameservers
        wait_for(lambda: mq.wait(nameservers.cluster_info).broker_addr_table, "the broker", 240)
        mq.wait(admin.lite.create_parent, PARENT)
        wait_for(lambda: PARENT in mq.wait(nameservers.topics), "the parent")
        mq.wait(admin.lite.create_group, GROUP, PARENT)


def measure(name: str, directory: Path, names: int, seconds: int) -> dict:
    with ExitStack() as stack:
        cluster = start(name, directory / name, stack)
        create(cluster)
        proxied = start_proxy(cluster, directory / f"{name}-proxy", 1, script=cache.PEERS, starts=1)
        options = {
            "endpoint": proxied.endpoint,
            "topic": PARENT,
            "group": GROUP,
            "names": names,
            "warmup": int(seconds * WARM_UP_PHASES),
            "seconds": seconds,
            "rate": RATE,
            "pids": ",".join(map(str, [cluster.broker_pid, *proxied.pids])),
        }
        done = subprocess.run(
            [cache.PEERS, "lite-load", *(f"{key}={value}" for key, value in options.items())],
            stdout=subprocess.PIPE, text=True, timeout=600, check=False,
        )  # fmt: skip
        if done.returncode != 0:
            raise peers.LoadError(f"the load at {name} failed, as it has printed above")
        figures = json.loads(done.stdout)
        say(f"{name}: {figures}")
        if name == "ours" and peers.checked(figures)["out_of_order"]:
            raise peers.LoadError(f"a lite topic was delivered out of order: {figures}")
        figures["memory_mb"] = cluster.memory() / 1e6
        figures["files"] = len(list(Path(f"/proc/{cluster.broker_pid}/fd").iterdir()))
        return figures


def main(arguments: list[str] | None = None) -> str:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--names", type=int, default=NAMES, help="active lite topics")
    parser.add_argument("--seconds", type=int, default=SECONDS, help="of each measured phase")
    options = parser.parse_args(arguments)
    if reason := peers.missing():
        sys.exit(reason)
    for command in ("proxy", "lite-load"):
        cache.fetch_for(command)
    busy = compare.busy_cores()
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        with patch.dict(os.environ, JDK_JAVA_OPTIONS=no_dns(directory)):
            ours = measure("ours", directory, options.names, options.seconds)
            apache = measure("apache", directory, options.names, options.seconds)
    rows = [row(what, form, ours[key], apache[key]) for what, form, key in ROWS]
    for what, key in FAULTS:
        rows.append([what, f"{ours[key]:,}", f"{apache[key]:,}", "–"])
    text = table([f"{options.names:,} lite topics", "ours", "Apache 5.5.1", "ratio"], rows)
    text += (
        f"\n\nVersion {compare.machine()}. Other processes used {busy:.2f} cores before the run.\n"
    )
    say(text)
    if (options.names, options.seconds) == (NAMES, SECONDS):
        page = PAGE.read_text()
        PAGE.write_text(page[: page.index(BEGIN)] + BEGIN + text + page[page.index(END) :])
    return text


if __name__ == "__main__":
    main()
