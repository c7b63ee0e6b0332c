"""Measures how soon Java's clients recover from a pause, and whether an import is stored once."""

import secrets
import time
from functools import partial

from broker_trio.client import blocking
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import AS_DEPLOYED, OurCluster
from tests.bench.harness.turns import Figures
from tests.interop import raw
from tests.interop.overload.senders import (
    JAVA_5,
    JAVA_GRPC,
    Job,
    pause,
    sender_of,
    shop_of,
    slowed,
)
from tests.waiting import let_last

ROUNDS = 3
MANUAL = AS_DEPLOYED | {"BROKER_TRIO__REPLICATION__TAKEOVER": "manual"}
FLOOD_COUNTS = {JAVA_5: 150_000, JAVA_GRPC: 30_000}
IN_FLIGHT = "-DinFlight=500"  # Without a limit, the client slows itself down.
LIMITS = {"500 in flight": (IN_FLIGHT,), "no limit": ("-Xmx3g",)}  # Its backlog needs that heap.
BEFORE_S, PAUSE_S, AFTER_S = 2, 5, 11
DEFAULT_TIMEOUT_S = 3
PATIENT_S = 200
SLAVE_SHARE = 0.02


def create_topic(cluster: OurCluster) -> str:
    topic = f"Pauses{secrets.token_hex(4)}"
    cluster.run_command("topic", "create", topic, "--queues", "1")
    return topic


def start_sender(cluster: OurCluster, job: Job):
    entry = cluster.proxy if job.client == JAVA_GRPC else cluster.nameserver
    return sender_of(job, entry.address, create_topic(cluster), cluster.directory)


def measure_highest_rate(run: Run, cluster: OurCluster, client: str) -> float:
    count = run.choose(FLOOD_COUNTS[client], quick=200)
    job = Job(client, "async", count, timeout_s=PATIENT_S, options=(IN_FLIGHT,))
    with start_sender(cluster, job) as sender:
        began = time.monotonic()
        failures = sender.send_all()
        seconds = time.monotonic() - began
    assert not failures.count, failures
    return job.count / seconds


def measure_recovery(run: Run, job: Job, fault: tuple[OurCluster, str]) -> Figures:
    cluster, role = fault
    before_s, pause_s, after_s = run.choose((BEFORE_S, PAUSE_S, AFTER_S), quick=(1, 1, 1))
    master, slave = cluster.wait_until_in_sync()
    frozen = {"master": master, "slave": slave, "proxy": cluster.proxy}[role]
    count = job.per_s * (before_s + pause_s + after_s)
    with start_sender(cluster, job._replace(count=count)) as sender:
        sender.begin()
        let_last("the load before the pause", before_s)
        pause(frozen.pid, pause_s)
        resumed_at = time.time()
        failed = sender.wait_for_failures().count
    return {"seconds": max(sender.last_failure_at - resumed_at, 0.0), "failed": failed}


def measure_import(cluster: OurCluster, count: int) -> Figures:
    """The same process renews the lock of an orderly consumer, and has a transaction open."""
    master, slave = cluster.wait_until_in_sync()
    rows, states = create_topic(cluster), create_topic(cluster)
    nameserver = cluster.nameserver.address
    with blocking.connect(nameserver) as mq:
        mq.send(states, "only")
    options = ("-DrowBytes=100", "-DrowsPerMs=10")
    with (
        shop_of(JAVA_5, nameserver, rows, states, count, cluster.directory, options) as shop,
        slowed(slave.pid, SLAVE_SHARE),
    ):
        shop.begin()
        while (line := shop.read_line()) == "only":
            pass
        failed = int(line.split()[0])
    raw.wait_until_dispatched(master.address)
    stored = raw.count_stored(master.address, rows, 1) - 1  # One is the transaction's.
    return {"ratio": stored / count, "stored": stored, "failed": failed}


def measure(run: Run) -> Table:
    cluster = run.start(OurCluster, is_pair=True, settings=MANUAL)
    automatic = run.start(OurCluster, is_pair=True, settings=AS_DEPLOYED)
    for each in (cluster, automatic):
        each.start_proxy()
    rows = []
    for client in FLOOD_COUNTS:
        faults = {
            "frozen slave": (cluster, "slave"),
            "frozen master": (cluster, "master"),
            "frozen master, automatic failover": (automatic, "master"),
        }
        if client == JAVA_GRPC:
            faults["frozen proxy"] = (cluster, "proxy")
        per_s = round(measure_highest_rate(run, cluster, client) / 2)
        for limit, options in LIMITS.items():
            job = Job(client, "async", 0, per_s, DEFAULT_TIMEOUT_S, options)
            load = f"{client}, {limit}"
            rounds = run.take_turns(load, faults, partial(measure_recovery, run, job), ROUNDS)
            for fault in faults:
                figures = [rounds.median(fault, figure) for figure in ("failed", "seconds")]
                rows.append([load, fault, per_s, *figures, None])
    count = run.choose(75_000, quick=200)
    rounds = run.take_turns("import", {JAVA_5: count}, partial(measure_import, cluster), ROUNDS)
    failed, ratio = (rounds.median(JAVA_5, figure) for figure in ("failed", "ratio"))
    rows.append([JAVA_5, f"import of {count:,}, slow slave", None, failed, None, ratio])
    head = ["client", "fault", "sends a second", "failed sends", "s until none fails"]
    return Table([*head, "stored ÷ sent"], rows)
