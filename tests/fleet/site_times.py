"""Measures site.yml on five hosts, beside that of the previous release.

    uv run --extra ops python -m tests.fleet.site_times

The hosts are a pair, two nameservers and a monitor. After a deployment, the two installed packages
take turns at runs that change nothing. It fails if ours needs over a tenth more CPU time, or misses
a limit of time, which holds for idle cores.
"""

import os
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.controller import Controller, installed
from tests.fleet.plays import Fleet, booted, figure
from tests.releases import COMMITS, PREVIOUS_VERSION

HOSTS: Final = HostCounts(pairs=1, nameservers=2, monitors=1)
BASELINE: Final = COMMITS[PREVIOUS_VERSION]
CPU_RATIO_MAX: Final = 1.1
FIRST_S_MAX: Final = 120
REPEATED_S_MAX: Final = 45
ROUNDS: Final = 3
IDLE_S: Final = 5  # one interval of scrapes

Costs = dict[str, float]


def controller_cpu_s() -> float:
    times = os.times()
    return times.children_user + times.children_system


def hosts_cpu_s(lab: Lab) -> float:
    """The CPU time of all processes on the hosts so far, by their control groups."""
    total_us = 0
    for host in lab.plan.hosts:
        lines = lab.frozen_file(host).with_name("cpu.stat").read_text().splitlines()
        total_us += int(dict(line.split() for line in lines)["usage_usec"])
    return total_us / 1e6


def idle_cores(lab: Lab) -> float:
    """What the servers and the monitoring use without a playbook."""
    before = hosts_cpu_s(lab)
    time.sleep(IDLE_S)
    return (hosts_cpu_s(lab) - before) / IDLE_S


def run_without_changes(fleet: Fleet, controller: Controller) -> Costs:
    """The first run after the other version's may rewrite files, and does not count then."""
    fleet.controller = controller
    for _ in range(2):
        controller_before = controller_cpu_s()
        hosts_before = hosts_cpu_s(fleet.lab)
        play = fleet.play("site")
        controller_s = controller_cpu_s() - controller_before
        hosts_s = hosts_cpu_s(fleet.lab) - hosts_before
        if not play.changed_tasks:
            return {
                "seconds": play.seconds,
                "controller_cpu_s": controller_s,
                "hosts_cpu_s": hosts_s - idle_cores(fleet.lab) * play.seconds,
            }
    sys.exit(f"a repeated run changed {sorted(play.changed_tasks)}")


def medians(runs: list[Costs]) -> Costs:
    return {key: round(statistics.median(run[key] for run in runs), 1) for key in runs[0]}


def compare(fleet: Fleet) -> list[str]:
    """Prints the figures of both versions on deployed hosts, and returns what ours missed."""
    our_runs = []
    old_runs = []
    for _ in range(ROUNDS):
        our_runs.append(run_without_changes(fleet, installed()))
        old_runs.append(run_without_changes(fleet, installed(BASELINE)))
        figure("one round", ours=medians(our_runs[-1:]), old=medians(old_runs[-1:]))
    ours = medians(our_runs)
    old = medians(old_runs)
    figure("site.yml without changes", ours=ours, old=old)
    missed = [
        f"{key} is {ours[key]}, more than {CPU_RATIO_MAX} times {PREVIOUS_VERSION}'s {old[key]}"
        for key in ("controller_cpu_s", "hosts_cpu_s")
        if ours[key] > old[key] * CPU_RATIO_MAX
    ]
    if ours["seconds"] > REPEATED_S_MAX:
        missed.append(f"a repeated run took {ours['seconds']} s, more than {REPEATED_S_MAX}")
    return missed


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, booted("times", HOSTS) as lab:
        fleet = Fleet(lab, installed(BASELINE).bundle, Path(directory))
        Path(directory, "ansible.cfg").unlink()
        first_s = fleet.play("site").seconds
        missed = compare(fleet)
    if first_s > FIRST_S_MAX:
        missed.append(f"the first run took {first_s:.0f} s, more than {FIRST_S_MAX}")
    sys.exit("\n".join(missed) or None)


if __name__ == "__main__":
    main()
