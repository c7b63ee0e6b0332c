"""Measures transactions, timer sends and SQL-filtered consumption beside Apache, in turns.

    uv run python -m tests.bench.features [--only KIND] [--rounds 5] [--scale 1] [--write]

Each broker has one Java client for the whole run, so both virtual machines are warm when it counts.
"""

import argparse
import os
import platform
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import trio

from broker_trio import TopicConfig, connect
from tests.bench import peers
from tests.interop import cache
from tests.interop.clusters import is_routed

PAGE = peers.ROOT / "docs" / "benchmarks" / "features.md"
COUNTS = {"transactions": 30_000, "sql": 400_000, "timers": 40_000}
WARM_ROUNDS = 3
APACHE = {
    "enablePropertyFilter": "true",
    "waitTimeMillsInSendQueue": 30_000,  # else it refuses under this load
    "waitTimeMillsInTransactionQueue": 30_000,
}
HEAD = """# Transactions, timers and SQL filters beside Apache

`uv run python -m tests.bench.features --write` measured this on {cores} cores ({machine}), which \
client and broker share.
The unmodified Java client loads our broker and Apache 5.4.0 in turns, with bodies of 128 bytes, \
ROCKETMQ headers and ASYNC_FLUSH.
Figures are medians of {rounds} rounds, after {warm} to warm up.

- **transactions**: 64 threads send and commit, until consumers can read every message.
- **sql**: four threads pull a topic of which a tenth matches. The rate counts all messages.
- **timers**: 64 threads send messages that are due in an hour.

| load | ours, a second | Apache | ratio | its range | our processor time, µs | Apache's |
|---|---:|---:|---:|---:|---:|---:|
"""


class Loaded:
    """A broker with its Java client."""

    def __init__(self, contender, stack):
        stack.callback(contender.stop)
        trio.run(create_topics, contender.nameserver)
        java = [
            "java", "-Xms512m", "-Xmx512m", f"-Duser.home={contender.data}",
            "-Dcom.rocketmq.remoting.client.connect.timeout=30000",  # a cold start is slow
            "-Drocketmq.serialize.type=ROCKETMQ", "-cp", cache.java_class_path(), "FeatureLoad",
            contender.nameserver,
        ]  # fmt: skip
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.contender, self.java = contender, stack.enter_context(subprocess.Popen(java, **pipes))
        stack.callback(self.java.kill)
        self.run("transactions", 1)  # one thread connects, since 64 would time out on its lock

    def run(self, kind, count):
        """Return messages a second, and the broker's microseconds for each."""
        before = self.contender.cpu_s()
        print(kind, count, file=self.java.stdin, flush=True)
        line = next((line for line in self.java.stdout if line.startswith("@")), None)
        if line is None:
            raise SystemExit(f"{kind} failed at {self.contender.name}")
        for _ in range(50):  # work in the background counts too, and must not slow the other
            busy = self.contender.cpu_s()
            time.sleep(0.2)
            if self.contender.cpu_s() - busy < 0.05:
                break
        return count / float(line[1:]), 1e6 * (self.contender.cpu_s() - before) / count


async def create_topics(nameserver):
    with trio.fail_after(120):
        while not is_routed(nameserver, "127.0.0.1"):  # noqa: ASYNC110 -- another process
            await trio.sleep(0.2)
    async with connect(nameserver, call_timeout_s=30) as mq:
        for topic in COUNTS:
            await mq.admin.topics.put(TopicConfig(topic, 4, 4))


def row(sides, kind, count, rounds):
    if kind == "sql":
        for side in sides:
            side.run("fill", count)
    runs = [[side.run(kind, count) for side in sides] for _ in range(WARM_ROUNDS + rounds)]
    figures = [(a, b, a / b, a_us, b_us) for (a, a_us), (b, b_us) in runs[WARM_ROUNDS:]]
    columns = list(zip(*figures, strict=True))
    ours, apache, ratio, our_us, apache_us = map(statistics.median, columns)
    return (
        f"| {kind} | {ours:,.0f} | {apache:,.0f} | {ratio:.2f} | {min(columns[2]):.2f} to "
        f"{max(columns[2]):.2f} | {our_us:.1f} | {apache_us:.1f} |\n"
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=COUNTS, action="append")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--scale", type=float, default=1.0, help="of the messages in a round")
    parser.add_argument("--write", action="store_true", help=f"write {PAGE.name}")
    options = parser.parse_args()
    if reason := peers.missing():
        raise SystemExit(reason)
    page = HEAD.format(
        cores=os.cpu_count(), machine=platform.machine(), rounds=options.rounds, warm=WARM_ROUNDS
    )
    sys.stdout.write(page)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        sides = [
            Loaded(peers.start_ours(folder / "ours"), stack),
            Loaded(peers.start_apache(folder / "apache", **APACHE), stack),
        ]
        for kind in options.only or COUNTS:
            count = 100 * max(1, round(COUNTS[kind] * options.scale / 100))
            page += row(sides, kind, count, options.rounds)
            sys.stdout.write(page.splitlines(keepends=True)[-1])
    if options.write:
        PAGE.write_text(page)


if __name__ == "__main__":
    main()
