"""Measures a first and a second site.yml on five hosts: a pair, two nameservers and a monitor.

    uv run --extra ops python -m tests.fleet.site_times

It fails if a run misses its limit, which holds for idle cores, or if the second changes anything.
"""

import os
import sys
import tempfile
from pathlib import Path
from typing import Final

from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.controller import installed
from tests.fleet.plays import Fleet, booted, figure

HOSTS: Final = HostCounts(pairs=1, nameservers=2, monitors=1)
LIMITS_S: Final = {"first": 120, "second": 45}


def measure(fleet: Fleet) -> list[str]:
    """Prints the figures of both runs, and returns what they missed."""
    missed = []
    for name, limit_s in LIMITS_S.items():
        before = sum(os.times()[2:4])
        play = fleet.play("site")
        counts = {
            key: sum(host[key] for host in play.recap["hosts"].values())
            for key in ("ok", "skipped", "changed")
        }
        cpu_s = round(sum(os.times()[2:4]) - before, 1)
        figure(f"{name} site.yml", seconds=round(play.seconds, 1), controller_cpu_s=cpu_s, **counts)
        if play.seconds > limit_s:
            missed.append(f"the {name} run took {play.seconds:.0f} s, more than {limit_s}")
    return missed + [f"the second run changed {each}" for each in sorted(play.changed_tasks)]


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, booted("times", HOSTS) as lab:
        missed = measure(Fleet(lab, installed().bundle, Path(directory)))
    sys.exit("\n".join(missed) or None)


if __name__ == "__main__":
    main()
