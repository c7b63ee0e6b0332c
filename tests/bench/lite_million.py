"""Measures a pair with a million idle lite topics: memory, files, a start and a failover.

    uv run python -m tests.bench.lite_million [--count N]

Each figure is taken twice, with one lite topic and with all. Plain messages go first, so that the
key index has its memory before. To save minutes, only the last 100,000 lite topics are created over
the network, which fills every cache. The others are appended to a store that both replicas start
from. The result is a Markdown table, and the exit code is 1 if a limit
is exceeded.
"""

import argparse
import json
import os
import platform
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import trio
from structlog.testing import capture_logs

from broker_trio.broker.pair.confirmed import CONFIRMED_PATH
from broker_trio.model.codes import RequestCode
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.disk import RealDisk
from broker_trio.store.config import StoreConfig
from broker_trio.store.store import Draft, Store
from broker_trio.store.user import NoBroker
from tests.interop import raw
from tests.interop.clusters import ServerProcess
from tests.interop.pairs import NAME, Pair
from tests.sim.store.store_workload import HOST
from tests.unit.broker.produce.bursts import frame
from tests.waiting import wait_for

MILLION = 1_000_000
PLAIN_MESSAGES = 300_000
CREATED_ONLINE = 100_000
SENT_AT_ONCE = 500
STEPS_FILE = "steps.json"
KEY = b"K" * 32
LITE_NAME = b"N" * 32
PLAIN_FRAME = frame(1, body=bytes(64), properties="UNIQ_KEY\x01{key}\x02", key=KEY.decode())
LITE_PROPERTIES = f"UNIQ_KEY\x01{KEY.decode()}\x02__LITE_TOPIC\x01{LITE_NAME.decode()}\x02"
LITE_FRAME = frame(1, body=bytes(64), properties=LITE_PROPERTIES)


class Figures(NamedTuple):
    """Of the replica that is the master at first, unless the name says otherwise."""

    master_mb: float
    slave_mb: float
    files: int
    index_mb: float
    failover_s: float
    start_s: float


ROWS = (
    ("memory of the master, MB", 100),
    ("memory of the slave, MB", 100),
    ("files of a store", 20),
    ("size of the index, MB", None),
    ("`promote` after kill -9, until a lite send is acknowledged, s", 5),
    ("start after kill -9, until the replica's lite topics are read, s", 5),
)
"""The text of each figure, and by how much the million may raise it."""


def name_of(number: int) -> bytes:
    """Names are as long and as scattered as UUIDs, which is the worst case for the index."""
    return b"%032x" % (number * 0x9E3779B97F4A7C15F39CC0605CEDC835 % (1 << 128))


def send_all(broker: ServerProcess, frames: Iterable[bytes]) -> None:
    """Keep two windows of sends in flight, and require SEND_OK for each."""
    host, port = broker.address.split(":")
    frames = iter(frames)
    waiting = 0
    with socket.create_connection((host, int(port))) as sock, sock.makefile("rb") as responses:
        while (window := list(islice(frames, SENT_AT_ONCE))) or waiting:
            sock.sendall(b"".join(window))
            for _ in range(waiting):
                response = responses.read(int.from_bytes(responses.read(4), "big"))
                assert response[4:6] == b"\0\0", response
            waiting = len(window)


def with_new_key(template: bytes) -> bytes:
    return template.replace(KEY, b"%032X" % random.getrandbits(128))


def send_to_names(broker: ServerProcess, numbers: Iterable[int]) -> None:
    send_all(broker, (with_new_key(LITE_FRAME).replace(LITE_NAME, name_of(n)) for n in numbers))


def read_memory_mb(broker: ServerProcess) -> float:
    status = Path(f"/proc/{broker.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) * 1_024 / 1e6


def with_timed_steps(command: list[str], _store: Path) -> list[str]:
    return [*command[:2], "tests.bench.steps", *command[3:]]


def read_steps(broker: ServerProcess, path: Path) -> dict:
    """The longest step of the event loop since the last call, and the CPU time so far."""
    path.unlink(missing_ok=True)
    os.kill(broker.pid, signal.SIGUSR1)
    wait_for(path.exists, "the steps")
    return json.loads(path.read_text())


def has_lite_topic(broker: ServerProcess, number: int) -> bool:
    """A replica responds once its index has caught up with its log."""
    header = {"parentTopic": "T", "liteTopic": name_of(number).decode()}
    response = raw.ask(broker.address, RequestCode.GET_LITE_TOPIC_INFO, header)
    return response.code == 0 and json.loads(response.body)["topicOffset"]["maxOffset"] > 0


def measure(pair: Pair, master: ServerProcess, slave: ServerProcess, count: int) -> Figures:
    """Take the figures right after the last send. The two replicas change their roles."""
    wait_for(lambda: has_lite_topic(slave, count - 1), "the slave's index", pause_s=0.05)
    memory_mb = read_memory_mb(master), read_memory_mb(slave)
    files = [path for path in (master.directory / "store").rglob("*") if path.is_file()]
    index_mb = sum(path.stat().st_size for path in files if "lite.sqlite" in path.name) / 1e6
    master.stop(kill=True)
    began = time.monotonic()
    replica = f"{NAME}/{1 if slave is pair.a else 2}"
    promoted = pair.command("promote", replica, "--one-copy", "--yes")
    assert promoted.returncode == 0, promoted.stdout + promoted.stderr
    send_to_names(slave, [0])
    failover_s = time.monotonic() - began
    began = time.monotonic()
    master.start()
    wait_for(lambda: has_lite_topic(master, count - 1), "the index after a start", pause_s=0.05)
    start_s = time.monotonic() - began
    pair.wait_healthy(slave)
    return Figures(*memory_mb, len(files), index_mb, failover_s, start_s)


async def fill_store(directory: Path, count: int) -> None:
    """Append a message to each of so many lite topics, in their order, which is the fastest."""
    all_names = sorted(name_of(number).decode() for number in range(count))
    disk = RealDisk(str(directory))
    store = Store(disk, RealClock(), random.Random(1), StoreConfig(), HOST)
    store.attach(NoBroker())
    message = Draft("T", 0, bytes(64), b"", 0, 0, 0, HOST, 0)
    async with trio.open_nursery() as nursery:
        await nursery.start(store.run)
        store.lite.start(lambda: ["T"])
        for begin in range(0, count, SENT_AT_ONCE):
            names = all_names[begin : begin + SENT_AT_ONCE]
            await store.lite.catch_up()
            await store.lite.load("T", names)
            for name in names:
                message.properties = f"__LITE_TOPIC\x01{name}\x02".encode()
                store.lite_writer.append(store.appender, message, name)
            store.write_out()
        await store.lite.catch_up()
        await store.stop()
        nursery.cancel_scope.cancel()
    disk.close()


@contextmanager
def running_pair(directory: Path) -> Iterator[Pair]:
    """A new pair with the parent T. Replica b times its steps."""
    settings = {"BROKER_TRIO_STEPS": str(directory / STEPS_FILE)}
    pair = Pair(directory, "ASYNC_FLUSH", settings, wrap=with_timed_steps).start()
    try:
        created = pair.command("topic", "create", "T", "--attributes", "+message.type=LITE")
        assert created.returncode == 0, created.stderr
        yield pair
    finally:
        pair.stop()


def restart_with_store(pair: Pair, filled: Path) -> None:
    """Give both replicas this commit log in place of theirs, as confirmed."""
    send_all(pair.a, [PLAIN_FRAME])  # a slave knows only the epochs in which something was written
    for replica in (pair.b, pair.a):
        replica.stop()
        store = replica.directory / "store"
        for part in ("commitlog", "consumequeue", "index"):
            if (store / part).exists():
                shutil.rmtree(store / part)
        subprocess.run(["cp", "-a", "--sparse=always", f"{filled}/.", store], check=True)
        (store / CONFIRMED_PATH).unlink()
    pair.a.start()
    pair.b.start()
    pair.wait_healthy()


def measure_one(directory: Path) -> Figures:
    with running_pair(directory) as pair:
        send_to_names(pair.a, [0])
        send_all(pair.a, (with_new_key(PLAIN_FRAME) for _ in range(PLAIN_MESSAGES)))
        return measure(pair, pair.a, pair.b, 1)


def measure_many(directory: Path, count: int) -> tuple[Figures, str]:
    """Also returns a sentence on the lite topics that were created over the network."""
    online = range(max(count - CREATED_ONLINE, 1), count)
    with capture_logs():
        trio.run(fill_store, directory / "filled", online.start)
    with running_pair(directory) as pair:
        restart_with_store(pair, directory / "filled")
        switched = pair.command("switchover", f"{NAME}/1", f"{NAME}/2", "--yes")
        assert switched.returncode == 0, switched.stdout + switched.stderr
        send_all(pair.b, (with_new_key(PLAIN_FRAME) for _ in range(PLAIN_MESSAGES)))
        before = read_steps(pair.b, directory / STEPS_FILE)
        began = time.monotonic()
        send_to_names(pair.b, online)
        rate = len(online) / (time.monotonic() - began)
        after = read_steps(pair.b, directory / STEPS_FILE)
        figures = measure(pair, pair.b, pair.a, count)
    cpu_us = (after["cpu_s"] - before["cpu_s"]) / len(online) * 1e6
    return figures, (
        f"One connection created {rate:,.0f} lite topics a second, each with {cpu_us:.0f} µs of "
        f"the master's CPU time. Its longest step took {after['longest_s'] * 1e3:.0f} ms"
    )


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=MILLION)
    count = parser.parse_args(arguments).count
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        few = measure_one(directory / "one")
        many, creation = measure_many(directory / "many", count)
    lines = [f"| | 1 lite topic | {count:,} | limit of the difference |", "|---|---:|---:|---:|"]
    is_within_limits = True
    for (text, limit), low, high in zip(ROWS, few, many, strict=True):
        lines.append(f"| {text} | {round(low, 1)} | {round(high, 1)} | {limit or ''} |")
        is_within_limits &= limit is None or high - low <= limit
    machine = f"{os.cpu_count()} cores, {platform.machine()}, Python {platform.python_version()}"
    lines.append(f"\n{creation} ({machine}).\n")
    sys.stdout.write("\n".join(lines))
    return 0 if is_within_limits else 1


if __name__ == "__main__":
    sys.exit(main())
