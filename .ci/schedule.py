"""Fits steps to the cores and the time of a run: those that mostly wait run beside others."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

CORES: Final = 2.4
"""What two cores are asked for at once: more than two, because no step is always busy."""


@dataclass(frozen=True)
class Step:
    """A command that takes `seconds` on a good machine, and keeps `cores` busy on average."""

    name: str
    command: Sequence[str]
    seconds: float
    cores: float
    environment: Mapping[str, str] = field(default_factory=dict)
    is_required: bool = True

    def seconds_at(self, slowness: float) -> float:
        """On a slower machine, where waiting takes no longer."""
        return self.seconds * (1 + (slowness - 1) * min(self.cores, 1))


def startable(waiting: Sequence[Step], running: Sequence[Step]) -> list[Step]:
    """The waiting steps that the cores have room for, in their order.

    A small step may overtake a large one, but leaves the room that a required one waits for.
    """
    started, kept_free = list(running), 0.0
    for step in waiting:
        busy = sum(each.cores for each in started)
        if not step.is_required:
            busy = max(busy, kept_free + sum(s.cores for s in started if not s.is_required))
        if not started or busy + step.cores <= CORES:
            started.append(step)
        elif step.is_required:
            kept_free = max(kept_free, step.cores)
    return started[len(running) :]


def duration(steps: Sequence[Step], slowness: float) -> float:
    """The seconds that these steps are expected to take together."""
    waiting, now = list(steps), 0.0
    running: list[tuple[float, Step]] = []
    while waiting or running:
        for step in startable(waiting, [step for _, step in running]):
            waiting.remove(step)
            running.append((now + step.seconds_at(slowness), step))
        now = min(end for end, _ in running)
        running = [(end, step) for end, step in running if end > now]
    return now


def longest_first(steps: Sequence[Step]) -> list[Step]:
    """The required steps, then the others by length, so that no long one runs alone at the end."""
    return sorted(steps, key=lambda step: -math.inf if step.is_required else -step.seconds)


def planned(steps: Sequence[Step], within_s: float, slowness: float) -> list[Step]:
    """The required steps, and as many of the others as fit; the first ones have priority."""
    chosen = [step for step in steps if step.is_required]
    for step in steps:
        if not step.is_required:
            more = longest_first([*chosen, step])
            if duration(more, slowness) <= within_s:
                chosen = more
    return chosen
