"""Runs CI's steps, the most telling first, and fits what is optional to the time that is left.

    measure ──▶ time for all ──▶ must steps ──▶ optional steps, each with its share of the rest
    2 loops     33 to 70 min     run whole      tests that would begin too late are left out
                             └──▶ the simulator, beside them, on what they leave of the cores

Machines differ by a factor of four from day to day. Times below are those of a good one: two idle
cores, on which ten million additions in Python take 0.8 s.
"""

import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[1]
ADDITIONS: Final = "x = 0\nfor _ in range(10_000_000): x += 1"
GOOD_S: Final = 0.9
"""What two of these loops take side by side on a good machine, their start included."""
LEAST_S, MOST_S, SLOWER_S = 33 * 60, 70 * 60, 20 * 60
"""All of it on a good machine, on the slowest, and what a machine of half the speed gets on top."""
STOP_S: Final = 85 * 60
"""When whatever still runs is interrupted, so that it says where it hangs."""
SIM_SHARE: Final = 0.5
"""The simulator runs in this first part of the time, whose steps leave a core idle."""
COMMAND: Final = ("uv", "run", "--no-sync", "broker-trio")
INTEROP: Final = "interop and not oracle and not slow"


@dataclass(frozen=True)
class Step:
    """One line of the table. `seconds`: the whole step; `longest`: its longest test."""

    name: str
    command: Sequence[str]
    seconds: int
    longest: int = 0
    is_must: bool = False


def pytest(*words: str) -> list[str]:
    """Tests of the environment that is there: nothing is installed between the steps."""
    return ["uv", "run", "--no-sync", "pytest", "-q", *words]


def readme_command() -> str:
    """The README's second command, word for word."""
    lines = (ROOT / "README.md").read_text().splitlines()
    (command,) = [line for line in lines if line == "pip install uv && uv run pytest"]
    return command


def revision() -> str:
    """The product's tree: each change of it meets seeds that none before it met."""
    return subprocess.check_output(["git", "rev-parse", "HEAD:broker_trio"], text=True).strip()


SLOW_TESTS: Final = (
    "tests/docs", "tests/unit/cli", "tests/unit/metrics", "tests/unit/dashboards",
    "tests/unit/client", "tests/unit/ops", "tests/unit/pair/test_learner.py",
    "tests/unit/broker/test_burst_durable.py", "tests/sim/test_pair_volleys.py",
    "tests/unit/tls", "tests/sim/test_tls_programs.py", "tests/sim/test_access_bugs.py",
    "tests/sim/test_feature_bugs.py", "tests/sim/test_timer_bugs.py",
    "tests/sim/test_takeover_bugs.py",
)  # fmt: skip
PLAYBOOKS_LINT: Final = "tests/unit/ops/test_playbooks_lint.py"
FLEET_TESTS: Final = ("test_deploy.py", "test_drills.py", "test_change.py")
JAVA_TESTS: Final = ("test_send.py", "test_push.py", "test_durability.py")

STEPS: Final = (
    Step("check", [".ci/check", "--no-tests"], 90, is_must=True),
    Step("tests", ["bash", "-c", readme_command()], 400, is_must=True),
    Step("java", pytest("-m", INTEROP, *(f"tests/interop/{name}" for name in JAVA_TESTS)), 100,
         is_must=True),
    Step("install", pytest("-m", "slow", "tests/install", "tests/native"), 90, is_must=True),
    Step("playbooks", pytest("-m", "slow", PLAYBOOKS_LINT), 70),
    Step("interop", pytest("-m", INTEROP, "tests/interop",
                           *(f"--ignore=tests/interop/{name}" for name in JAVA_TESTS)), 600,
         longest=40),
    Step("fleet", pytest("-m", "fleet and not slow", "-p", "no:randomly",
                         "-k", "deploy or change or kill_master or disk_full",
                         *(f"tests/fleet/{name}" for name in FLEET_TESTS)), 500, longest=120),
    Step("slow", pytest("-m", "slow", *SLOW_TESTS, f"--ignore={PLAYBOOKS_LINT}"), 160, longest=40),
    Step("dashboards", pytest("-m", "slow", "tests/interop/test_dashboards.py"), 60, longest=60),
    Step("cuts", pytest("-m", "slow", "tests/interop/test_pair_cut.py"), 60, longest=30),
    Step("bench", pytest("-m", "bench", "tests/bench/test_tables.py"), 60, longest=60),
)  # fmt: skip


def slowness() -> float:
    """How many times longer than a good machine this one takes, with whatever else it does now."""
    began = time.monotonic()
    loops = [subprocess.Popen([sys.executable, "-c", ADDITIONS]) for _ in range(2)]
    for loop in loops:
        loop.wait()
    return max(1.0, (time.monotonic() - began) / GOOD_S)


def fitted(step: Step, within_s: float, last_start: float) -> Sequence[str]:
    """The command of an optional step whose tests begin within so many seconds. There is none
    after `last_start`, or where this machine lacks what the step needs (it has said so)."""
    if time.time() > last_start:
        return []
    if step.name == "fleet" and subprocess.run([*COMMAND, "lab", "needs"], check=False).returncode:
        return []
    latest = min(time.time() + within_s, last_start)
    return [*step.command, "-p", "until", f"--until={latest:.0f}"]


def limited(command: Sequence[str], stop_at: float) -> list[str]:
    """The same command, interrupted at that time."""
    return ["timeout", "-s", "INT", "-k", "60", f"{max(stop_at - time.time(), 1):.0f}", *command]


def run(step: Step, command: Sequence[str], stop_at: float) -> tuple[bool, list[str]]:
    """Whether it passed, and its lines that tell what it left out; prints its output and time."""
    print(f"\n==> {step.name}", flush=True)
    began = time.monotonic()
    command = limited(command, stop_at)
    lacks = []
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as running:
        assert running.stdout is not None
        for line in running.stdout:
            print(line, end="", flush=True)
            if line.startswith("left out"):
                lacks.append(f"{step.name}: {line.strip()}")
    ended = "FAILED" if running.returncode else "ok"
    print(f"<== {step.name}: {ended}, {time.monotonic() - began:.0f}s", flush=True)
    return not running.returncode, lacks


def run_steps(began: float, total_s: float, slower: float) -> tuple[list[str], list[str]]:
    """Run the table; returns the names of the steps that failed, and what was left out."""
    failed: list[str] = []
    missing: list[str] = []
    rest = [step for step in STEPS if not step.is_must]
    for step in STEPS:
        command = step.command
        if not step.is_must:
            within_s = (began + total_s - time.time()) * step.seconds / sum(s.seconds for s in rest)
            rest.remove(step)
            command = fitted(step, within_s, began + total_s - step.longest * slower)
        if not command:
            missing.append(f"{step.name}: left out whole")
            continue
        passed, lacks = run(step, command, began + STOP_S)
        missing += lacks
        if not passed:
            failed.append(step.name)
    return failed, missing


def main(began: float) -> int:
    """Run the table and the simulator; `began`: when CI did, in seconds since 1970."""
    slower = slowness()
    total_s = min(MOST_S, LEAST_S + SLOWER_S * (slower - 1))
    print(f"this machine takes {slower:.1f} times as long as a good one: {total_s / 60:.0f} min")
    words = ["nice", "-n", "19", *COMMAND, "sim", "all", "--seeds", "50", "--floor"]
    words += ["--fresh", revision(), "--minutes", f"{SIM_SHARE * total_s / 60:.1f}"]
    with tempfile.TemporaryFile("w+") as out:
        with subprocess.Popen(limited(words, began + STOP_S), stdout=out, stderr=out) as sim:
            failed, missing = run_steps(began, total_s, slower)
        out.seek(0)
        said = out.read()
    print(f"\n==> sim\n{said}<== sim: {'FAILED' if sim.returncode else 'ok'}")
    failed += ["sim"] if sim.returncode else []
    missing += [f"sim: {line}" for line in said.splitlines() if line.startswith("left out")]
    print(f"\nall of it: {time.time() - began:.0f}s")
    print(*(missing or ["nothing was left out"]), sep="\n")
    print("failed:", *(failed or ["nothing"]))
    print(f"{len(STEPS) + 1 - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(float(sys.argv[1])))
