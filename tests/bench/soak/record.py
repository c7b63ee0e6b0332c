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
    deleting_topic: str = ""  # the topic whose deletion has no response yet
    failed_deletions: set[str] = field(default_factory=set)  # topics; refused or without response

    @property
    def unconfirmed_deletions(self) -> set[str]:
        return self.failed_deletions | {self.deleting_topic}
