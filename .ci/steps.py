"""Runs the required steps of CI, and the groups of slow tests whose turn it is.

    measure the machine ──▶ required steps ──▶ groups, as many as fit ──▶ .ci/passed.json
                            always, whole      rotation.py, schedule.py

Times here and in tests/groups.py are those of steps that share a good machine: two cores, on which
ten million additions in Debian's Python take 0.8 s. The fastest take half of that, and the slowest
three times as long as the fastest.
"""

import argparse
import contextlib
import math
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rotation import Record, in_turn
from schedule import CORES, Step, longest_first, planned, startable

from broker_trio.ops.lab import needs
from tests.groups import BY_NAME, FAILURE, FAST, GROUPS, Group

ROOT: Final = Path(__file__).parents[1]
ADDITIONS: Final = "x = 0\nfor _ in range(10_000_000): x += 1"
GOOD_S: Final = 0.9
"""What two of these loops take side by side on a good machine, their start included."""
LEAST_S, MOST_S = 35 * 60, 75 * 60
"""All of it on a good machine, and at most. In between, the time grows with the slowness."""
RESERVE: Final = 0.1
"""The part of that time that is not planned, for steps that take longer than expected."""
STOP_S: Final = 85 * 60
"""When a required step that still runs is interrupted, so that it says where it hangs."""
CLEAN_UP_S: Final = 45
"""What an interrupted step has to stop its clusters."""
DIGEST_LINES: Final = 12
RUN: Final = ("uv", "run", "--no-sync")
README_COMMAND: Final = "pip install uv && uv run pytest"
PYTHONS: Final = re.findall(r"Python :: (3\.\d+)", (ROOT / "pyproject.toml").read_text())
TURNS: Final = {
    **{f"{FAST}-{version}": (version, "1") for version in PYTHONS},
    f"{FAST}-without-native": (PYTHONS[0], "0"),
}
"""The Python and the value of BROKER_TRIO_NATIVE with which the fast tests take turns."""
PASSED, FAILED, LATE = "passed", "FAILED", "stopped at the time limit"


def slowness() -> float:
    """How many times longer than a good machine this one takes, with whatever else it does now."""
    began = time.monotonic()
    loops = [subprocess.Popen([sys.executable, "-c", ADDITIONS]) for _ in range(2)]
    for loop in loops:
        loop.wait()
    return max(1.0, (time.monotonic() - began) / GOOD_S)


def product_seed() -> str:
    """Each change of the product meets seeds that none before it met, and a rerun the same."""
    tree = subprocess.check_output(["git", "rev-parse", "HEAD:broker_trio"], cwd=ROOT, text=True)
    return str(int(tree[:7], 16))


def python(version: str, folder: Path) -> str:
    """The latest patch release of a Python from conda-forge; without a version, of the newest."""
    prefix = folder / f"python{version}"
    if not prefix.exists():
        wanted = f"python={version}" if version else "python"
        create = ["micromamba", "create", "-qy", "-p", str(prefix), "-c", "conda-forge", wanted]
        subprocess.run(create, check=True, stdout=subprocess.DEVNULL)
    return str(prefix / "bin/python")


def turn_environment(turn: str, folder: Path) -> dict[str, str]:
    """With it uv makes a virtual environment for this turn, and leaves the checkout's alone."""
    version, native = TURNS[turn]
    return {
        "UV_PYTHON": python(version, folder),
        "UV_PROJECT_ENVIRONMENT": str(folder / turn),
        "BROKER_TRIO_NATIVE": native,
    }


def fast_step(turn: str, environment: dict[str, str]) -> Step:
    """The README's command."""
    return Step(turn, ["bash", "-c", README_COMMAND], 170, CORES, environment)


def group_step(group: Group, environment: dict[str, str]) -> Step:
    """In the environment that is there: nothing is installed between the steps."""
    command = [*RUN, "pytest", "-q", "--group", group.name, "--durations=3"]
    if seed := environment.get("BROKER_TRIO_SEED"):
        command.append(f"--randomly-seed={seed}")  # so that a rerun has the same order
    return Step(group.name, command, group.seconds, group.cores, environment, group.is_required)


def other_steps(seed: str) -> list[Step]:
    """The static checks, and the simulator from this seed on."""
    sim = [*RUN, "broker-trio", "sim", "all", "--seed", seed, "--seeds", "50", "--minutes", "1"]
    return [
        Step("sim", sim, 70, 2.0),
        Step("check", [".ci/check", "--no-tests"], 60, 1.0),
    ]


def raise_cpu_share(pid: int) -> None:
    """Give a session three shares of CPU time, where that is allowed.

    Linux gives one to each session and to each host of a lab. A step's servers and clients
    all run in one session, so they would starve beside a lab, and their requests would time out.
    """
    group = Path(f"/proc/{pid}/autogroup")
    with contextlib.suppress(PermissionError, FileNotFoundError, ProcessLookupError):
        group.write_text("-5")


@dataclass
class Running:
    """A step's process, whose output is printed in one piece when it has ended."""

    step: Step
    process: "subprocess.Popen[bytes]"
    log: Path
    began: float
    stop_at: float

    @classmethod
    def start(cls, step: Step, folder: Path, stop_at: float) -> "Running":
        """It is interrupted at `stop_at`."""
        print(f"==> {step.name}", flush=True)
        limit = f"{max(stop_at - time.time(), 1):.0f}"
        command = ["timeout", "-s", "INT", "-k", str(CLEAN_UP_S), limit, *step.command]
        log = folder / f"{step.name}.log"
        with log.open("wb") as out:
            process = subprocess.Popen(
                command, cwd=ROOT, env={**os.environ, **step.environment}, start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=out, stderr=out,
            )  # fmt: skip
        raise_cpu_share(process.pid)
        return cls(step, process, log, time.time(), stop_at)

    def result(self, slower: float) -> str:
        """Print its output. Only a step that began too late and has not failed yet is excused."""
        output, took = self.log.read_text(errors="replace"), time.time() - self.began
        is_late = (
            not self.step.is_required
            and time.time() >= self.stop_at - 1
            and took < 2 * self.step.seconds_at(slower)
            and FAILURE not in output
        )
        result = PASSED if not self.process.returncode else LATE if is_late else FAILED
        print(f"\n--- {self.step.name}\n{output}<== {self.step.name}: {result}, {took:.0f}s")
        return result


def run(
    steps: Sequence[Step], record: Record, folder: Path, slower: float, limits: tuple[float, float]
) -> dict[str, str]:
    """The result of each step that began. `limits`: when groups, and required steps, must end."""
    waiting, running, results = list(steps), list[Running](), dict[str, str]()
    try:
        while waiting or running:
            for step in startable(waiting, [each.step for each in running]):
                waiting.remove(step)
                if step.is_required or time.time() + step.seconds_at(slower) <= limits[0]:
                    running.append(Running.start(step, folder, limits[step.is_required]))
            time.sleep(0.2)
            for each in [each for each in running if each.process.poll() is not None]:
                running.remove(each)
                results[each.step.name] = each.result(slower)
                if results[each.step.name] == PASSED:
                    record.note(each.step.name)
    finally:
        for each in running:
            each.process.terminate()
    return results


def arguments() -> argparse.Namespace:
    """Of .ci/run."""
    parser = argparse.ArgumentParser(".ci/run", description=__doc__.partition("\n")[0])
    parser.add_argument("names", nargs="*", help="run only these steps, without a time limit")
    parser.add_argument("--all", action="store_true", help="run every step, without a time limit")
    parser.add_argument("--began", type=float, default=time.time(), help=argparse.SUPPRESS)
    asked = parser.parse_args()
    known = [*TURNS, *(step.name for step in other_steps("")), *BY_NAME]
    if unknown := [name for name in asked.names if name not in known]:
        parser.error(f"no step is called {unknown[0]}; there are {', '.join(known)}")
    if asked.all:
        asked.names = known
    return asked


def steps_of(names: Sequence[str], record: Record, folder: Path) -> list[Step]:
    """The steps with these names; without any, the required ones and all groups in their turn."""
    waits = record.waits()
    turns = in_turn(dict.fromkeys(TURNS, ()), waits, record.commit)
    order = in_turn({each.name: each.paths + each.code for each in GROUPS}, waits, record.commit)
    environments = {
        "deploy": {"UV_PYTHON": python(TURNS[turns[0]][0], folder)},
        "install": {
            "BROKER_TRIO_PYTHONS": os.pathsep.join((python(PYTHONS[0], folder), python("", folder)))
        },
    }
    seed = product_seed()
    chosen = [turn for turn in turns if turn in names] if names else turns[:1]
    steps = [fast_step(turn, turn_environment(turn, folder)) for turn in chosen]
    steps += other_steps(seed)
    steps += [
        group_step(BY_NAME[name], {"BROKER_TRIO_SEED": seed, **environments.get(name, {})})
        for name in order
    ]
    return longest_first([step for step in steps if step.name in names]) if names else steps


def failures(results: dict[str, str], folder: Path) -> list[str]:
    """The names and errors of the tests that failed, for readers of only the end of the output."""
    found = []
    for name in (name for name in results if results[name] == FAILED):
        lines = (folder / f"{name}.log").read_text(errors="replace").splitlines()
        errors = dict.fromkeys(line[:300] for line in lines if line.startswith((FAILURE, "E  ")))
        found += [f"--- {name}", *(list(errors)[:DIGEST_LINES] or lines[-DIGEST_LINES:])]
    return found


def report(results: dict[str, str], record: Record, lacks: Sequence[str]) -> None:
    """The last lines of a run."""
    for result in (PASSED, LATE, FAILED):
        if names := [name for name in results if results[name] == result]:
            print(f"{result}: {', '.join(names)}")
    if later := [name for name in BY_NAME if name not in results]:
        print(f"not in this run: {', '.join(later)}")
    print(f"has waited longest: {record.longest_wait([*BY_NAME, *TURNS])}")
    if not record.is_clean:
        print("nothing was noted in .ci/passed.json, because the tree has uncommitted changes")
    if lacks:
        print(f"NOT DEPLOYED, and no test on hosts ran: this kernel lacks {'; '.join(lacks)}")
    counts = list(results.values())
    print(f"{counts.count(PASSED)} passed, {counts.count(FAILED)} failed")


def main() -> int:
    """Exits with 1 if a step has failed."""
    asked, record, slower = arguments(), Record(ROOT / ".ci/passed.json"), slowness()
    total_s = math.inf if asked.names else min(MOST_S, LEAST_S * slower)
    print(f"this machine takes {slower:.1f} times as long as a good one")
    lacks = needs.missing_in_kernel(hosts=0)  # too few inotify instances are no excuse
    with tempfile.TemporaryDirectory(prefix="broker-trio-ci-") as name:
        excused = [group.name for group in GROUPS if lacks and group.needs_hosts]
        steps = [s for s in steps_of(asked.names, record, Path(name)) if s.name not in excused]
        limits = (math.inf, math.inf)
        if not asked.names:
            steps = planned(steps, asked.began + total_s * (1 - RESERVE) - time.time(), slower)
            limits = (asked.began + total_s - CLEAN_UP_S, asked.began + STOP_S)
            print(f"within {total_s / 60:.0f} min: {', '.join(step.name for step in steps)}")
        results = run(steps, record, Path(name), slower, limits)
        print("", *failures(results, Path(name)), sep="\n")
    print(f"\nall of it: {time.time() - asked.began:.0f}s")
    report(results, record, lacks)
    return int(FAILED in results.values())


if __name__ == "__main__":
    sys.exit(main())
