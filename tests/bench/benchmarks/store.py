"""Measures a broker's starts: empty, from a restored log, after a kill, and as an empty slave."""

import os
import shutil
import time
from functools import partial
from pathlib import Path

from broker_trio.model.codes import RequestCode
from tests.bench import large_log
from tests.bench.harness import go_load
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import (
    APACHE,
    AS_DEPLOYED,
    BROKER_NAME,
    OURS,
    ApacheCluster,
    Cluster,
    OurCluster,
)
from tests.bench.harness.turns import Figures
from tests.interop import cache, raw
from tests.interop.clusters import START_SECONDS, ServerProcess
from tests.waiting import wait_for

MESSAGES = 1_000_000
ROUNDS = 3
STARTS = {
    "empty_s": "empty store, until the first acknowledged send",
    "readable_s": "restored log, until all messages can be read",
    "indexed_s": "restored log, until the key index is complete",
    "killed_s": "after `kill -9`, until the first acknowledged send",
}
wait_closely = partial(wait_for, seconds=START_SECONDS, pause_s=0.05)


def has_message(broker: ServerProcess, number: int) -> bool:
    topic, queue_id = large_log.find_queue(number)
    header = {"topic": topic, "queueId": str(queue_id)}
    response = raw.ask(broker.address, RequestCode.GET_MAX_OFFSET, header)
    return response.code == 0 and int(response.ext["offset"]) > number // len(large_log.QUEUES)


def finds_key(broker: ServerProcess, number: int) -> bool:
    key = large_log.make_key(number)
    header = {"topic": large_log.find_queue(number)[0], "key": key.decode(), "maxNum": "32"}
    header |= {"beginTimestamp": "0", "endTimestamp": str(1 << 60)}
    return key in bytes(raw.ask(broker.address, RequestCode.QUERY_MESSAGE, header).body)


def require_complete(broker: ServerProcess, count: int) -> None:
    """Fail unless every queue has its last message, and keys from all over the log are found."""
    last, spread = range(count - len(large_log.QUEUES), count), range(count - 1, 0, -count // 20)
    wait_for(lambda: all(has_message(broker, number) for number in last), "the queues' ends")
    wait_for(lambda: all(finds_key(broker, number) for number in spread), "the keys")


def restore(cluster: Cluster, backup: Path) -> None:
    """Leave the master nothing but its tables and the backup's commit log."""
    is_apache = isinstance(cluster, ApacheCluster)
    cluster.master.stop(kill=is_apache)  # Ours needs saved tables. Apache's stop would take 12 s.
    store = cluster.master.directory / "store"
    lost = store.rename(store.with_name("lost"))
    cache.run(["cp", "-a", "--sparse=always", str(backup), str(store)])
    (lost / "config").rename(store / "config")
    if is_apache:
        (store / "abort").touch()  # After a clean stop it would rebuild nothing.
    os.sync()


def time_first_send(cluster: Cluster) -> float:
    began = time.monotonic()
    cluster.master.start()
    wait_closely(cluster.accepts_send, "the first acknowledged send")
    return time.monotonic() - began


def time_starts(run: Run, backup: Path, count: int, make: type[Cluster]) -> Figures:
    with run.prepare(make) as cluster:
        broker = cluster.master
        cluster.nameserver.start()
        figures = {"empty_s": time_first_send(cluster)}
        restore(cluster, backup)
        began = time.monotonic()
        broker.start()
        wait_closely(lambda: has_message(broker, count - 1), "the last message")
        figures["readable_s"] = time.monotonic() - began
        wait_closely(lambda: finds_key(broker, count - 1), "the last key")
        figures["indexed_s"] = time.monotonic() - began
        require_complete(broker, count)
        go_load.complete(cluster, rate=1_000, seconds=run.choose(2, quick=0.2))
        broker.stop(kill=True)
        figures["killed_s"] = time_first_send(cluster)
        require_complete(broker, count)
    return figures


def time_copy(run: Run, backup: Path, count: int, make: type[OurCluster]) -> Figures:
    with run.start(make, is_pair=True, settings=AS_DEPLOYED) as cluster:
        master, slave = cluster.brokers
        slave.stop(kill=True)
        shutil.rmtree(slave.directory / "store")
        restore(cluster, backup)
        master.start()
        require_complete(master, count)
        cluster.run_command(
            "promote", f"{BROKER_NAME}/1", "--accept-loss", "--one-copy", "--yes",
            "--reason=restored", f"--replica={master.address}",
        )  # fmt: skip
        began = time.monotonic()
        slave.start()
        wait_closely(lambda: has_message(slave, count - 1), "the slave's last message")
        seconds = time.monotonic() - began
        require_complete(slave, count)
    return {"copy_s": seconds}


def measure(run: Run) -> Table:
    backup, count = run.make_directory(), run.choose(MESSAGES, quick=5_000)
    large_log.write_log(backup, count)
    sides = {OURS: OurCluster, APACHE: ApacheCluster}
    starts = run.take_turns("starts", sides, partial(time_starts, run, backup, count), ROUNDS)
    copy = run.take_turns("copy", {OURS: OurCluster}, partial(time_copy, run, backup, count), 1)
    rows = [[title, *starts.compare(OURS, APACHE, figure)] for figure, title in STARTS.items()]
    rows.append(["empty slave, until it has all messages", copy.median(OURS, "copy_s"), None, None])
    return Table(["seconds from the start", OURS, APACHE, "ours ÷ Apache's"], rows)
