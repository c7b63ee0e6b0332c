"""Compares the CPU time of a message and the memory with those of an earlier commit.

    uv run python -m tests.bench.before_after COMMIT [--pairs 10] [--only LOAD]

The Java client loads both brokers in turns, and each pair of runs gives one ratio. Every pair has
new processes, because two processes of the same code differ by a few per cent.
"""

import argparse
import contextlib
import statistics
import subprocess
import tempfile
from pathlib import Path

from rich.console import Console

from tests.bench import peers

LOADS = {
    "64 threads": ("produce", {"threads": 64, "count": 120_000, "warmup": 0}),
    "batches": ("produce", {"threads": 4, "batch": 32, "count": 320_000, "warmup": 0}),
    "one thread": ("produce", {"threads": 1, "count": 15_000, "warmup": 0}),
    "catch-up": ("consume", {"count": 450_000}),
}


def measure(checkout, names):
    """Microseconds a message under each load, and MiB of anonymous memory after them.

    `python -m` finds the package in its directory.
    """
    with tempfile.TemporaryDirectory() as data, contextlib.chdir(checkout):
        broker = peers.start_ours(Path(data))
        try:
            return {
                name: peers.load(broker, kind, topic="Bench", **options)["broker_cpu_us"]
                for name, (kind, options) in LOADS.items()
                if name in names
            } | {"memory": broker.memory() / 2**20}
        finally:
            broker.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("commit")
    parser.add_argument("--pairs", type=int, default=10)
    parser.add_argument("--only", choices=list(LOADS)[:-1], action="append", help="such sends")
    options, say = parser.parse_args(), Console().print
    ratios = {name: [] for name in options.only or LOADS}
    more_mib = []
    with tempfile.TemporaryDirectory() as before:
        tar = subprocess.check_output(["git", "archive", options.commit], cwd=peers.ROOT)
        subprocess.run(["tar", "-xC", before], input=tar, check=True)
        for number in range(options.pairs):
            order = (before, peers.ROOT) if number % 2 else (peers.ROOT, before)
            found = {checkout: measure(checkout, ratios) for checkout in order}
            more_mib.append(found[peers.ROOT]["memory"] - found[before]["memory"])
            for name, each in ratios.items():
                old, new = found[before][name], found[peers.ROOT][name]
                each.append(new / old)
                say(f"{number + 1}: {name}: {old:.1f} µs before, {new:.1f} now")
    for name, each in ratios.items():
        say(f"{name}: now/before {statistics.median(each):.3f} ({min(each):.2f}–{max(each):.2f})")
    say(f"memory: now less before {statistics.median(more_mib):+.1f} MiB")


if __name__ == "__main__":
    main()
