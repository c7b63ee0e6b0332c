"""Measures what a lone heavy sender gets stored, and whether its sends fail.

    uv run python -m tests.bench.overload [--only ROW ...] [--sides SIDE ...] [--rounds 3]

in-flight   One connection keeps a number of sends of 100 bytes in flight. The figure is the fewest
            that were stored in any 6 s, and its ratio to the mean with 200 in flight.
import      A published client with its default settings, but for a timeout of 30 s, makes 40,000
            asynchronous sends, while the master runs for a quarter of the time.
"""

import argparse
import sys
import tempfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from tests.bench import ceiling_rig
from tests.bench.ceiling_rig import OURS, Pair, Results, Rig
from tests.bench.peaks import format_medians, start_pair
from tests.docs.markdown import table
from tests.interop import raw
from tests.interop.overload.senders import GO, JAVA_4, JAVA_5, Job, sender_of, slowed

IN_FLIGHT = (200, 65_500, 200_000)  # Java's client has at most 65,535.
WINDOW_S = 6
IMPORTERS = (JAVA_4, JAVA_5, GO)
IMPORTED = 40_000
COLUMNS = {
    "fewest": "fewest stored in 6 s",
    "ratio": "÷ with 200",
    "failed": "failed",
    "twice": "stored twice",
    "took_s": "took, s",
    "memory_mb": "master's MB",
}


def create_topic(pair: Pair) -> str:
    """Return the prefix of a new topic, whose name the load ends with 0."""
    prefix = f"Lone{uuid.uuid4().hex[:8]}"
    pair.run(name=prefix, topics=1, producers=1, threads=1, fanout=0, seconds=0)
    return prefix


def measure_in_flight(pair: Pair, in_flight: int, seconds: float) -> dict:
    prefix = create_topic(pair)
    # At a rate that it cannot reach, the load replaces each send at its response.
    flags = {"producers": 1, "threads": in_flight, "rate": 1e9, "size": 100}
    counts, memory_mb = [], 0.0
    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(pair.run, name=prefix, topics=1, fanout=0, seconds=seconds, **flags)
        began = time.monotonic()
        for second in range(int(seconds) + 1):
            time.sleep(max(0, began + second - time.monotonic()))
            counts.append(raw.count_stored(pair.servers.broker, f"{prefix}0"))
            memory_mb = max(memory_mb, pair.servers.memory() / 1e6)
    window_s = min(WINDOW_S, int(seconds))
    windows = [later - earlier for earlier, later in zip(counts, counts[window_s:], strict=False)]
    return {
        "fewest": min(windows),
        "mean": sum(windows) / len(windows),
        "failed": load.result().refused,
        "memory_mb": memory_mb,
    }


def measure_import(pair: Pair, client: str) -> dict:
    topic = f"{create_topic(pair)}0"
    job = Job(client, "async", IMPORTED)
    with (
        tempfile.TemporaryDirectory() as home,
        sender_of(job, pair.servers.nameserver, topic, Path(home)) as sender,
        slowed(pair.servers.broker_pid, 0.25),
    ):
        began = time.monotonic()
        failed = sender.send_all().count
        took_s = time.monotonic() - began
    stored = raw.count_stored(pair.servers.broker, topic)
    return {"failed": failed, "twice": max(stored - IMPORTED, 0), "took_s": took_s}


def measure_round(pair: Pair, side: str, options: argparse.Namespace, results: Results) -> None:
    if "in-flight" in options.only:
        runs = [measure_in_flight(pair, count, options.seconds) for count in IN_FLIGHT]
        for count, figures in zip(IN_FLIGHT, runs, strict=True):
            ratio = figures["fewest"] / runs[0]["mean"]
            results.add(f"{count:,} in flight", side, figures | {"ratio": ratio})
    if "import" in options.only:
        for client in IMPORTERS:
            results.add(f"import with {client}", side, measure_import(pair, client))


def main(arguments: list[str] | None = None) -> dict[str, dict[str, list[dict]]]:
    parser = ceiling_rig.make_parser(__doc__, rounds=3, seconds=9)
    rows = ("in-flight", "import")
    parser.add_argument("--only", nargs="+", choices=rows, default=rows)
    parser.set_defaults(sides=[OURS])
    options = parser.parse_args(arguments)
    ceiling_rig.prepare(options)
    results = Results(options.json)
    for side in options.sides:
        with ExitStack() as stack:
            pair = start_pair(Rig(stack), side, "plain", options)
            for _ in range(options.rounds):
                measure_round(pair, side, options, results)
    lines = [
        [row, side, *format_medians(runs, COLUMNS)]
        for row, sides in results.runs.items()
        for side, runs in sides.items()
    ]
    sys.stdout.write(table(["sender", "side", *COLUMNS.values()], lines) + "\n")
    return results.runs


if __name__ == "__main__":
    main()
