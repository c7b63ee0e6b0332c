"""Measures a pair with a million idle lite topics: memory, files, a start and a failover.

Each figure is taken twice, with one lite topic and with all. Plain messages go first, so that the
key index has its memory before. To save minutes, only the last 100,000 lite topics are created over
the network, which fills every cache. The others are appended to a store that both replicas start
from.
"""

import json
import random
import shutil
import socket
import subprocess
import time
from collections.abc import Iterable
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
from tests.bench.harness import machine
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import BROKER_NAME, OurCluster
from tests.interop import raw
from tests.interop.clusters import ServerProcess
from tests.sim.store.store_workload import HOST
from tests.unit.broker.produce.bursts import frame
from tests.waiting import wait_for

MILLION = 1_000_000
PLAIN_MESSAGES = 300_000
CREATED_ONLINE = 100_000
SENT_AT_ONCE = 500
KEY = b"K" * 32
LITE_NAME = b"N" * 32
PLAIN_FRAME = frame(
    1, topic="plain", body=bytes(64), properties="UNIQ_KEY\x01{key}\x02", key=KEY.decode()
)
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


TITLES = (
    "memory of the master, MB",
    "memory of the slave, MB",
    "files of a store",
    "size of the index, MB",
    "`promote` after `kill -9`, until a lite send is acknowledged, s",
    "start after `kill -9`, until the replica's lite topics are read, s",
)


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


def has_lite_topic(broker: ServerProcess, number: int) -> bool:
    """A replica responds once its index has caught up with its log."""
    header = {"parentTopic": "T", "liteTopic": name_of(number).decode()}
    response = raw.ask(broker.address, RequestCode.GET_LITE_TOPIC_INFO, header)
    return response.code == 0 and json.loads(response.body)["topicOffset"]["maxOffset"] > 0


def take_figures(
    pair: OurCluster, master: ServerProcess, slave: ServerProcess, count: int
) -> Figures:
    """Take the figures right after the last send. The two replicas change their roles."""
    wait_for(lambda: has_lite_topic(slave, count - 1), "the slave's index", pause_s=0.05)
    memory_mb = machine.memory_mb(master.pid), machine.memory_mb(slave.pid)
    files = [path for path in (master.directory / "store").rglob("*") if path.is_file()]
    index_mb = sum(path.stat().st_size for path in files if "lite.sqlite" in path.name) / 1e6
    master.stop(kill=True)
    began = time.monotonic()
    replica = f"{BROKER_NAME}/{pair.brokers.index(slave) + 1}"
    pair.run_command("promote", replica, "--one-copy", "--yes")
    send_to_names(slave, [0])
    failover_s = time.monotonic() - began
    began = time.monotonic()
    master.start()
    wait_for(lambda: has_lite_topic(master, count - 1), "the index after a start", pause_s=0.05)
    start_s = time.monotonic() - began
    pair.wait_until_in_sync()
    return Figures(*memory_mb, len(files), index_mb, failover_s, start_s)


async def fill_store(directory: Path, count: int) -> None:
    """Append a message to each of `count` lite topics, in their order, which is the fastest."""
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


def start_pair(run: Run) -> OurCluster:
    """A new pair with the parent T."""
    settings = {"BROKER_TRIO__REPLICATION__RESTORE_AFTER_MS": "1000"}
    pair = run.start(OurCluster, is_pair=True, settings=settings)
    pair.run_command("topic", "create", "T", "--attributes", "+message.type=LITE")
    return pair


def restart_with_store(pair: OurCluster, filled: Path) -> None:
    """Give both replicas this commit log in place of theirs, as confirmed."""
    for replica in reversed(pair.brokers):
        replica.stop()
        store = replica.directory / "store"
        for part in ("commitlog", "consumequeue", "index"):
            if (store / part).exists():
                shutil.rmtree(store / part)
        subprocess.run(["cp", "-a", "--sparse=always", f"{filled}/.", store], check=True)
        (store / CONFIRMED_PATH).unlink()
    for replica in pair.brokers:
        replica.start()
    pair.wait_until_in_sync()


def fill_key_index(run: Run, master: ServerProcess) -> None:
    count = run.choose(PLAIN_MESSAGES, quick=100)
    send_all(master, (with_new_key(PLAIN_FRAME) for _ in range(count)))


def measure_one(run: Run) -> Figures:
    with start_pair(run) as pair:
        master, slave = pair.brokers
        send_to_names(master, [0])
        fill_key_index(run, master)
        return take_figures(pair, master, slave, 1)


def measure_many(run: Run, count: int) -> Figures:
    online = range(max(count - CREATED_ONLINE, count // 10), count)
    filled = run.make_directory()
    with capture_logs():
        trio.run(fill_store, filled, online.start)
    with start_pair(run) as pair:
        restart_with_store(pair, filled)
        pair.run_command("switchover", f"{BROKER_NAME}/1", f"{BROKER_NAME}/2", "--yes")
        slave, master = pair.brokers
        fill_key_index(run, master)
        began = time.monotonic()
        send_to_names(master, online)
        rate = len(online) / (time.monotonic() - began)
        run.notes.append(f"One connection created {rate:,.0f} lite topics a second.")
        return take_figures(pair, master, slave, count)


def measure(run: Run) -> Table:
    count = run.choose(MILLION, quick=1_000)
    one = measure_one(run)
    run.report("idle lite topics", "one", one._asdict())
    many = measure_many(run, count)
    run.report("idle lite topics", f"{count:,}", many._asdict())
    return Table(["lite topics", "one", f"{count:,}"], list(zip(TITLES, one, many, strict=True)))
