"""Defines the limits and the report of `ledger check`, which looks for lost messages.

judge.py compares what was sent with what was read back, within the `Demands`, and fills a `Report`.

    Demands   the user's limits: how many messages may be lost, the longest gap between acks, …
    Report    counts, examples as text, gaps, and the verdict

Both are plain data: the command line prints them, drills compare them.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, Literal

from broker_trio.ops.ledger.gaps import QUIET_S, Gap, RecoveryTimes

EXAMPLES_MAX: Final = 20

Verdict = Literal["pass", "fail", "inconclusive"]


@dataclass(frozen=True, slots=True)
class Demands:
    """Limits that the judge checks besides the guarantees, and the time of the drill's fault."""

    lost_max: int = 0  # acknowledged messages that may be lost
    rto_max_s: float | None = None  # the longest allowed gap, a time without an acknowledgement
    gap_s: float = 1.0  # shorter gaps are not listed
    fault_wall_ms: int | None = None  # when a fault was injected; the recovery counts from then
    quiet_s: float = QUIET_S  # how long no send may fail for the cluster to count as recovered


@dataclass(slots=True)
class Count:
    """A number, and the first few examples as text."""

    count: int = 0
    examples: list[str] = field(default_factory=list)

    def add(self, text: str) -> None:
        self.count += 1
        if len(self.examples) < EXAMPLES_MAX:
            self.examples.append(text)


@dataclass(slots=True)
class Report:
    """The verdict with all its numbers; the members are what `ledger check --json` prints."""

    verdict: Verdict = "inconclusive"
    reasons: list[str] = field(default_factory=list)
    writers: int = 0
    attempts: int = 0
    acknowledged: int = 0
    failed: int = 0  # sends that were certainly not stored
    unknown: int = 0  # sends that may or may not have been stored
    unknown_stored: int = 0  # of those, the ones that were read back
    read_back: int = 0
    foreign: int = 0  # messages in the topic that are not numbered ones
    other_writers: int = 0  # messages of writers whose ledgers are missing
    repeated: int = 0  # stored twice because the client sent them twice: allowed
    lost: Count = field(default_factory=Count)
    duplicated: Count = field(default_factory=Count)
    phantom: Count = field(default_factory=Count)
    out_of_order: Count = field(default_factory=Count)
    damaged: Count = field(default_factory=Count)
    refused_but_stored: Count = field(default_factory=Count)
    misplaced: Count = field(default_factory=Count)
    conflicts: Count = field(default_factory=Count)
    not_judged: Count = field(default_factory=Count)  # the evidence is too incomplete for these
    rpo_messages: int = 0  # the number of lost messages
    rpo_s: float = 0.0  # between the first and the last acknowledgement that was lost
    rto_s: float | None = None  # the longest gap that any writer saw; None: nothing was sent
    rto_by_broker: dict[str, float] = field(default_factory=dict)
    gaps: list[Gap] = field(default_factory=list)
    recoveries: list[RecoveryTimes] = field(default_factory=list)
    # acknowledged sends, by the durability in their receipts
    durability: dict[str, int] = field(default_factory=dict)
    causes: dict[str, int] = field(default_factory=dict)  # of sends that were not acknowledged
    notes: list[str] = field(default_factory=list)

    def broken(self) -> Iterator[tuple[str, Count]]:
        """Yield each kind of violation by its name, with its count, which may be 0."""
        yield "lost", self.lost
        yield "duplicated", self.duplicated
        yield "never sent", self.phantom
        yield "out of order", self.out_of_order
        yield "damaged", self.damaged
        yield "stored though refused", self.refused_but_stored
        yield "not where the receipt says", self.misplaced
        yield "two messages at one offset", self.conflicts
