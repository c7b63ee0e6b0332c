"""Holds what a soak run has observed, as plain data."""

from collections import Counter
from dataclasses import dataclass, field


class SoakFailed(Exception):
    """A finding after which the run stops, so that its stores and ledgers can be examined."""


@dataclass(frozen=True)
class Sample:
    """One running server at one moment."""

    at_s: float
    server: str
    pid: int
    memory_mb: float
    descriptors: int
    files: int
    disk_mb: float


@dataclass
class SoakRecord:
    seconds: float = 0.0
    samples: list[Sample] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)  # Each is of something that was seen.
    client_errors: Counter[str] = field(default_factory=Counter)  # Failovers cause some.
    findings: list[str] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    # The numbers of the visitors that may still have a topic or a group.
    unswept: set[int] = field(default_factory=set)
    # The topics whose last deletion has failed or has no response yet, and when it began.
    unconfirmed_deletions: dict[str, float] = field(default_factory=dict)

    def count(self, name: str, what: str, number: int = 1) -> None:
        """Count something for the set with this broker name, so that no other makes up for it."""
        self.counts[f"{name}: {what}"] += number

    def total(self, what: str) -> int:
        """Return the sum of all sets."""
        return sum(number for key, number in self.counts.items() if key.endswith(f": {what}"))
