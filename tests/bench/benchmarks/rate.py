"""Measures what the master of a synchronous pair carries on one core."""

from functools import partial

from broker_trio.native import SWITCH
from tests import releases
from tests.bench.benchmarks import grpc
from tests.bench.benchmarks.peaks import MANY_THREADS
from tests.bench.harness import go_load, machine
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import (
    APACHE,
    AS_DEPLOYED,
    OURS,
    PREVIOUS,
    ApacheCluster,
    Cluster,
    OurCluster,
)
from tests.bench.harness.turns import Figures
from tests.bench.harness.watchers import find_latency_ms, quiet_service

WITHOUT_C = "ours without the C module"
TURN_S = 2
SHAPES = ({"producers": 50, "threads": 4}, {"producers": 100, "threads": 2})
RELEASE_ROUNDS = 21  # The difference between two releases is smaller than that between two turns.


def take_turn(run: Run, cluster: Cluster, seconds: float = TURN_S, **flags: object) -> Figures:
    outcome = go_load.complete(cluster, seconds=run.choose(seconds, quick=0.5), **flags)
    return outcome.list_figures() | {"memory_mb": machine.memory_mb(cluster.master.pid)}


def take_turn_in_peak(run: Run, cluster: Cluster) -> Figures:
    with quiet_service(cluster) as quiet:
        outcome = go_load.offer(cluster, seconds=run.choose(TURN_S, quick=0.5), **MANY_THREADS)
        sends = quiet.wait_for_sends(outcome.began, outcome.ended)
    refused = sum(not send.is_acknowledged for send in sends)
    return {"p99_ms": find_latency_ms(sends, 99), "refused": refused}


def measure_beside_apache(run: Run, *, is_secured: bool) -> Table:
    ours = run.start(OurCluster, is_pair=True, is_secured=is_secured, settings=AS_DEPLOYED)
    apache = run.start(ApacheCluster, is_pair=True, is_secured=is_secured)
    sides = {OURS: ours, APACHE: apache}
    for cluster in sides.values():
        # This creates all topics and groups. A cold JVM may refuse some of the sends.
        go_load.offer(cluster, seconds=run.choose(TURN_S, quick=0.5), fanout=3)
        if is_secured:
            go_load.require_signatures(cluster)
    run.warm([apache.master], lambda: take_turn(run, apache, seconds=5)["master_us"])
    for cluster in sides.values():
        run.isolate(cluster, cluster.master)
    highest = run.take_turns("highest rate", sides, partial(take_turn, run))
    rows = [
        ("messages a second, one group on each topic", highest, "per_s"),
        ("the master's CPU time for a message, µs", highest, "master_us"),
        ("the master's use of its core, %", highest, "master_percent"),
        ("the master's memory, MB", highest, "memory_mb"),
    ]
    if not is_secured:
        groups = run.take_turns("three groups", sides, partial(take_turn, run, fanout=3))
        steady = run.take_turns("2,000 a second", sides, partial(take_turn, run, rate=2_000))
        peak = run.take_turns("peak", sides, partial(take_turn_in_peak, run))
        rows += [
            ("messages a second, three groups on each topic", groups, "per_s"),
            ("p50 of a send at 2,000 a second, ms", steady, "p50_ms"),
            ("p99 of a send at 2,000 a second, ms", steady, "p99_ms"),
            ("p99 of a quiet service beside 5,000 threads, ms", peak, "p99_ms"),
        ]
        for side, turns in peak.turns.items():
            if refused := sum(turn["refused"] for turn in turns):
                run.notes.append(f"The quiet service's p99 omits {refused} failed sends ({side}).")
    return Table(
        ["", OURS, APACHE, "ours ÷ Apache's"],
        [[title, *rounds.compare(OURS, APACHE, figure)] for title, rounds, figure in rows],
    )


def measure_beside_release(run: Run) -> Table:
    """Only ratios, because the tables beside Apache have our figures for these loads."""
    releases.install_extra(PREVIOUS, "proxy")
    start = partial(run.start, OurCluster, is_pair=True)
    sides = {
        OURS: start(settings=AS_DEPLOYED),
        PREVIOUS: start(settings=AS_DEPLOYED, version=PREVIOUS),
        WITHOUT_C: start(settings=AS_DEPLOYED | {SWITCH: "0"}),
    }
    for cluster in sides.values():
        run.isolate(cluster, cluster.master)
        take_turn(run, cluster)  # This creates the topics and groups.
    without_c = sides.pop(WITHOUT_C)
    both = {OURS: sides[OURS], WITHOUT_C: without_c}
    rounds = run.take_turns("C module", both, partial(take_turn, run))
    rows = [[f"messages a second, beside {WITHOUT_C}", rounds.ratio(OURS, WITHOUT_C, "per_s")]]
    without_c.kill()
    for shape in SHAPES:
        load = "{producers} producers of {threads} threads".format_map(shape)
        rounds = run.take_turns(load, sides, partial(take_turn, run, **shape), RELEASE_ROUNDS)
        title = f"messages a second, {load}, beside {PREVIOUS}"
        rows.append([title, rounds.ratio(OURS, PREVIOUS, "per_s")])
    rounds = run.take_turns("peak", sides, partial(take_turn_in_peak, run))
    title = f"p99 of a quiet service among 5,000 threads, beside {PREVIOUS}"
    rows.append([title, rounds.ratio(OURS, PREVIOUS, "p99_ms")])
    for cluster in sides.values():
        cluster.start_proxy()
        run.isolate(cluster, cluster.proxy)
    rounds = run.take_turns("proxy", sides, partial(grpc.take_turn, run, "simple"))
    title = f"the proxy's CPU time for a message, beside {PREVIOUS}"
    rows.append([title, rounds.ratio(OURS, PREVIOUS, "proxy_us")])
    return Table(["", "ours ÷ the other"], rows)
