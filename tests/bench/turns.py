"""The rows of the comparison, and the loop that measures their sides in turns."""

import statistics
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass

import msgspec

from tests.bench import peers

OURS, APACHE = "ours", "Apache 5.4.0"


class Run(msgspec.Struct, omit_defaults=True):
    """One figure, with the CPU time of a message. Or the reason why there is none."""

    figure: float = 0.0
    broker_us: float = 0.0
    loader_us: float = 0.0
    failure: str = ""


class Row(msgspec.Struct, omit_defaults=True):
    """One line of the table."""

    what: str
    peer: str
    ours: list[Run]
    theirs: list[Run]
    unit: str = "/s"
    other_loader: list[Run] = []  # the peer's runs under the slower of its two loaders

    def failures(self) -> list[str]:
        runs = (*self.ours, *self.theirs, *self.other_loader)
        return [run.failure for run in runs if run.failure]

    def ratios(self) -> list[float]:
        """Of each round. Above 1 where ours is better: a higher rate, or less time or memory."""
        sides = (self.ours, self.theirs) if self.unit == "/s" else (self.theirs, self.ours)
        return [one.figure / other.figure for one, other in zip(*sides, strict=True)]

    def ratio(self) -> float:
        """The median of the rounds: the machine changes less within a round than between two."""
        return statistics.median(self.ratios())


@dataclass(frozen=True)
class Effort:
    """How much is measured. `scale` multiplies the messages of each run."""

    rounds: int
    scale: float = 1.0

    def count(self, messages: int) -> int:
        """A multiple of 800, so that batches of 32 and of 100 come out even."""
        return 800 * max(1, round(messages * self.scale / 800))


def median(runs: list[Run], field: str = "figure") -> float:
    return statistics.median(getattr(run, field) for run in runs)


def say(text: str) -> None:
    sys.stderr.write(f"{time.strftime('%X')} {text}\n")


def timed(
    broker: peers.Contender, count: int, load: Callable[[], float], loader_s: Callable[[], float]
) -> Run:
    """Run `load`, which returns its rate. `loader_s` reads the loader's CPU time."""
    broker_before, loader_before = broker.cpu_s(), loader_s()
    rate = load()
    loader = loader_s() - loader_before
    for _ in range(50):  # Work in the background counts too, and must not slow the next side.
        busy = broker.cpu_s()
        time.sleep(0.2)
        if broker.cpu_s() - busy < 0.05:
            break
    spent = broker.cpu_s() - broker_before
    return Run(round(rate), round(1e6 * spent / count, 2), round(1e6 * loader / count, 2))


def in_turns(
    loads: dict[str, dict[str, Callable[[int], Run]]], rounds: int, warm: int
) -> dict[str, dict[str, list[Run]]]:
    """Call each side of each load with the number of the round; another side begins each round.

    Of the first `warm` rounds only failures are kept. A side that has failed is not run again.
    """
    runs = {what: {side: [] for side in sides} for what, sides in loads.items()}
    for turn in range(warm + rounds):
        for what, sides in loads.items():
            names, first = list(sides), turn % len(sides)
            for side in names[first:] + names[:first]:
                kept = runs[what][side]
                if kept and kept[-1].failure:
                    continue
                try:
                    run = sides[side](turn)
                except peers.LoadError as error:
                    run = Run(failure=f"{side}: {error}")
                if turn >= warm or run.failure:
                    kept.append(run)
                say(f"{'warm-up, ' if turn < warm else ''}{what}, {side}: {run}")
    return runs
