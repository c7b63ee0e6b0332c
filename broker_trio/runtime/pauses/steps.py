"""Measures the longest task steps of the event loop in CPU time, by the task that took them.

A task step is what a task does between two awaits; no other task runs meanwhile. Reading the CPU
time is a system call, so it is read only after a step that ends `PRECISION_S` or more after the
last reading. A figure therefore includes up to that much of earlier steps, and Trio's own work
before the step. Time in which the process waited shows in `loop_lag.py` instead.
"""

from collections.abc import Callable
from time import monotonic, thread_time
from typing import Final, final

import trio

PRECISION_S: Final = 0.005
WINDOW_S: Final = 60.0
TASKS_SHOWN: Final = 5
COLLECT_EVERY_S: Final = 0.02  # of CPU time, which bounds the number of young objects
COLLECTOR: Final = "garbage collector"
OTHER: Final = "(other)"


@final
class LongestSteps:
    """The longest step of each task in this window of time and in the one before."""

    def __init__(self) -> None:
        self._window = 0
        self._current: dict[str, float] = {}
        self._before: dict[str, float] = {}

    def note(self, task: str, seconds: float, now: float) -> None:
        self._advance(now)
        if seconds > self._current.get(task, 0.0):
            self._current[task] = seconds

    def longest(self, now: float) -> list[tuple[str, float]]:
        """The tasks with the longest task steps, and the seconds of these."""
        self._advance(now)
        found: dict[str, float] = {}
        for task, seconds in (*self._before.items(), *self._current.items()):
            found[label_of(task)] = max(seconds, found.get(label_of(task), 0.0))
        return sorted(found.items(), key=lambda each: -each[1])[:TASKS_SHOWN]

    def _advance(self, now: float) -> None:
        window = int(now / WINDOW_S)
        if window != self._window:
            self._before = self._current if window == self._window + 1 else {}
            self._window = window
            self._current = {}


def label_of(task: str) -> str:
    """Return a task's metric label: its function's name, or `OTHER` if Trio used a repr."""
    if task.startswith("trio._highlevel_serve_listeners."):
        return "requests"  # Trio starts the task that reads a connection
    name = task.removeprefix("broker_trio.").replace(".<locals>", "")
    return name if task == COLLECTOR or name.replace(".", "").isidentifier() else OTHER


@final
class StepWatch(trio.abc.Instrument):
    """Times the task steps of a loop, and calls `collect(now)` regularly between two steps.

    A task could not collect often enough: one iteration of the loop may have thousands of steps.
    """

    def __init__(self, collect: Callable[[float], None]) -> None:
        self._steps = LongestSteps()
        self._collect = collect
        self._read_at = 0.0
        self._used = self._collected = thread_time()

    def install(self) -> None:
        """Watch the running loop from now on."""
        _STEPS.set(self._steps)
        trio.lowlevel.add_instrument(self)

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        if monotonic() < self._read_at:
            return
        self._charge(task.name)
        if self._used - self._collected >= COLLECT_EVERY_S:
            self._collect(monotonic())
            self._charge(COLLECTOR)
            self._collected = self._used

    def _charge(self, name: str) -> None:
        used = thread_time()
        now = monotonic()
        self._steps.note(name, used - self._used, now)
        self._used = used
        self._read_at = now + PRECISION_S


_STEPS: Final = trio.lowlevel.RunVar[LongestSteps | None]("steps")


def longest_steps() -> list[tuple[str, float]]:
    """See `LongestSteps.longest`. Empty on a loop that belongs to a test or a simulation."""
    steps = _STEPS.get(None) if trio.lowlevel.in_trio_run() else None
    return [] if steps is None else steps.longest(monotonic())
