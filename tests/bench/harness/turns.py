"""Measures the sides of a comparison in turns, because a machine's speed drifts."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from statistics import median

Figures = dict[str, float]


@dataclass(frozen=True)
class Ratio:
    """The median of the rounds' ratios, and their range."""

    median: float
    lowest: float
    highest: float

    def __str__(self) -> str:
        return f"{self.median:.2f} ({self.lowest:.2f}–{self.highest:.2f})"


@dataclass(frozen=True)
class Rounds:
    """The figures of each side's turns, in the order of the rounds."""

    turns: dict[str, list[Figures]]

    def median(self, side: str, figure: str) -> float:
        return median(turn[figure] for turn in self.turns[side])

    def ratio(self, side: str, other: str, figure: str) -> Ratio:
        """Divide within each round, where the machine has changed least."""
        pairs = zip(self.turns[side], self.turns[other], strict=True)
        ratios = [one[figure] / two[figure] for one, two in pairs]
        return Ratio(median(ratios), min(ratios), max(ratios))

    def compare(self, side: str, other: str, figure: str) -> tuple[float, float, Ratio]:
        """Three cells of a table: both medians, and `side` ÷ `other`."""
        return (
            self.median(side, figure),
            self.median(other, figure),
            self.ratio(side, other, figure),
        )


def take_turns(sides: Sequence[str], measure: Callable[[str], Figures], rounds: int) -> Rounds:
    """Measure each side once in each round. Each round begins with another side."""
    turns = {side: [] for side in sides}
    for number in range(rounds):
        first = number % len(sides)
        for side in (*sides[first:], *sides[:first]):
            turns[side].append(measure(side))
    return Rounds(turns)
