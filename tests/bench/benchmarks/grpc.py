"""Measures a proxy's CPU time for the send, the receive and the ack of a message."""

import secrets
from functools import partial
from statistics import mean

from tests.bench.harness import go_load, machine
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import APACHE, OURS, ApacheCluster, Cluster, OurCluster
from tests.bench.harness.turns import Figures

CONSUMERS = ("simple", "push")
LOAD = {"producers": 20, "threads": 4, "topics": 4, "timeout": "30s"}
TURN_S = 3


def choose_flags(cluster: Cluster, consumer: str) -> dict[str, object]:
    """Each turn has new topics, or the long polls of the last turn would reserve its messages."""
    name = f"Grpc{secrets.token_hex(4)}"
    return LOAD | {"kind": f"grpc-{consumer}", "proxy": cluster.proxy.address, "name": name}


def take_turn(run: Run, consumer: str, cluster: Cluster) -> Figures:
    seconds = run.choose(TURN_S, quick=0.5)
    outcome = go_load.complete(cluster, **choose_flags(cluster, consumer), seconds=seconds)
    figures = outcome.list_figures()
    figures["per_core"] = 1e6 / figures["proxy_us"]
    figures["memory_mb"] = machine.memory_mb(cluster.proxy.pid)
    return figures


def measure(run: Run, *, is_secured: bool) -> Table:
    ours = run.start(OurCluster, is_secured=is_secured)
    apache = run.start(ApacheCluster, is_secured=is_secured)
    sides = {OURS: ours, APACHE: apache}
    for cluster in sides.values():
        cluster.start_proxy()
        take_turn(run, "simple", cluster)
        if is_secured:
            go_load.require_signatures(cluster, **choose_flags(cluster, "simple"))
    run.warm(
        [apache.proxy, apache.master],
        lambda: mean(take_turn(run, consumer, apache)["proxy_us"] for consumer in CONSUMERS),
    )
    for cluster in sides.values():
        run.isolate(cluster, cluster.proxy)
    rows = []
    for consumer in CONSUMERS:
        rounds = run.take_turns(consumer, sides, partial(take_turn, run, consumer))
        for title, figure in (
            (f"**{consumer} consumers:** the proxy's CPU time for a message, µs", "proxy_us"),
            ("messages for each second of that CPU time", "per_core"),
            ("messages a second in this run", "per_s"),
            ("the proxy's use of its core, %", "proxy_percent"),
            ("the broker's CPU time for a message, µs", "master_us"),
        ):
            rows.append([title, *rounds.compare(OURS, APACHE, figure)])
    rows.append(["**the proxy's memory,** MB", *rounds.compare(OURS, APACHE, "memory_mb")])
    return Table(["", OURS, APACHE, "ours ÷ Apache's"], rows)
