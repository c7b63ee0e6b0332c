"""Measures what peaks of load do to a quiet service, and to the health of the pair."""

import time
from functools import partial

from tests.bench.harness import go_load
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import AS_DEPLOYED, MANY_CONNECTIONS, OurCluster
from tests.bench.harness.watchers import find_latency_ms, quiet_service, watched

ROUNDS = 3
PEAK_S = 3
MANY_THREADS = {"producers": 100, "threads": 50}
COLUMNS = {
    "p50_ms": "the quiet service's p50, ms",
    "p99_ms": "p99, ms",
    "late_percent": "the peak's sends over 3 s, %",
    "memory_mb": "the master's memory, MB",
}


def list_peaks(run: Run, cluster: OurCluster, highest_per_s: float) -> dict[str, dict]:
    """The flags of each peak's load."""
    return {
        "none": {},
        "a batch job with 5,000 threads": {"producers": 1, "threads": 5_000, "topics": 1},
        "80 groups catch up": {"kind": "backlog", "fanout": 20},
        "100 producers with 50 threads each": MANY_THREADS,
        # It lasts longer, so that queues fill and leases can run out. With a write for each send,
        # the load could not offer this rate on its share of a core.
        "three times the highest rate": {
            "producers": 100, "threads": 1_000, "linger": "20ms", "rate": 3 * highest_per_s,
            "seconds": run.choose(2 * PEAK_S, quick=0.5),
        },
        "timers that fall due together": {
            "kind": "timers", "name": "Timers", "producers": 8, "threads": 64,
        },
        "2,000 clients reconnect": {
            "kind": "reconnects", "name": "Returning", "producers": run.choose(2_000, quick=40),
        },
        # With more connections, the quiet service would need more than an equal share of the proxy.
        "2,000 calls on four connections through the same proxy": {
            "proxy": cluster.proxy.address, "producers": 4, "threads": run.choose(500, quick=2),
        },
    }  # fmt: skip


def measure_peak(run: Run, cluster: OurCluster, flags: dict) -> dict:
    seconds, proxy = run.choose(PEAK_S, quick=0.5), flags.get("proxy", "")
    run.isolate(cluster, cluster.proxy if proxy else cluster.master)
    with quiet_service(cluster, proxy=proxy) as quiet, watched(cluster) as health:
        if flags:
            outcome = go_load.offer(cluster, **{"seconds": seconds} | flags)
            sends = quiet.wait_for_sends(outcome.began, outcome.ended)
        else:
            outcome, sends = None, quiet.wait_for_sends(time.time(), time.time() + seconds)
    harm = {f"changed: {change}" for change in health.changes}
    if not all(send.is_acknowledged for send in sends):
        harm.add("sends of the quiet service failed")
    if outcome:
        harm |= list_harm(outcome)
    return {
        "p50_ms": find_latency_ms(sends, 50),
        "p99_ms": find_latency_ms(sends, 99),
        "late_percent": 100 * outcome.late / max(1, outcome.in_time + outcome.late)
        if outcome
        else 0,
        "memory_mb": health.memory_mb,
        "harm": sorted(harm),
    }


def list_harm(outcome: go_load.Outcome) -> set[str]:
    if not (outcome.in_time or outcome.received):
        raise go_load.LoadError(f"the peak did not reach the broker: {outcome}")
    counts = {
        "sends of the peak failed": outcome.refused,
        "deliveries are missing": outcome.missing,
        "connections broke": outcome.broken,
    }
    return {text for text, count in counts.items() if count}


def measure(run: Run) -> Table:
    cluster = run.start(OurCluster, is_pair=True, settings=AS_DEPLOYED, sections=MANY_CONNECTIONS)
    cluster.start_proxy()
    run.isolate(cluster, cluster.master)
    # This also stores the backlog for the groups that catch up.
    highest = go_load.complete(cluster, seconds=run.choose(PEAK_S, quick=0.5))
    peaks = list_peaks(run, cluster, highest.per_s)
    rounds = run.take_turns("peak", peaks, partial(measure_peak, run, cluster), ROUNDS)
    rows = []
    for peak, turns in rounds.turns.items():
        harm = ", ".join(sorted({text for turn in turns for text in turn["harm"]}))
        rows.append([peak, *(rounds.median(peak, figure) for figure in COLUMNS), harm or "none"])
    return Table(["peak", *COLUMNS.values(), "harm in any round"], rows)
