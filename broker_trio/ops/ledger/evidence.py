"""Collects the records from which `ledger check` and drills find lost or duplicated messages.

Each run's records begin with a *heading*, `WritingBegun` or `Reading`. file.py passes the records
to `Evidence`, which sorts them by run for judge.py:

    file 1 ─ WritingBegun w1 … Ended ┐          writers   w1, w2: attempts with their outcomes
    file 2 ─ WritingBegun w2 …       ├─ add ─▶  readings  r1: queues, and the messages in them
    file 3 ─ Reading r1 … Ended      ┘          flaws     damage of the files themselves

Files may come in any order, and one file twice. Nothing is judged here.
"""

from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.ops.ledger.records import (
    Attempt,
    Damaged,
    Ended,
    FoundMessage,
    QueueRead,
    Reading,
    Record,
    SendOutcome,
    WritingBegun,
)

RECORDS_MAX: Final = 20_000_000  # some 6 GB of memory; a drill has thousands


class StoredPosition(NamedTuple):
    """Broker, queue and offset of a stored message."""

    topic: str
    broker: str
    queue: int
    offset: int

    def __str__(self) -> str:
        return f"{self.topic} {self.broker}/{self.queue}@{self.offset}"


class Name(NamedTuple):
    """Identity of a message: its writer and number."""

    writer: str
    n: int

    def __str__(self) -> str:
        return f"{self.writer} #{self.n}"


@dataclass(slots=True)
class Writer:
    """The records of one run of `ledger write`."""

    heading: WritingBegun
    # by the message's number, as are the outcomes
    attempts: dict[int, Attempt] = field(default_factory=dict)
    outcomes: dict[int, SendOutcome] = field(default_factory=dict)
    ended: Ended | None = None
    cut: bool = False  # its file is damaged: it may have sent more than the records say

    def position(self, outcome: SendOutcome) -> StoredPosition:
        """Where the message is stored, by its receipt."""
        return StoredPosition(self.heading.topic, outcome.broker, outcome.queue, outcome.offset)

    def ends_at(self) -> float:
        """The time of its last record, on its own clock."""
        times = [self.heading.t]
        if self.ended is not None:
            times.append(self.ended.t)
        times.extend(attempt.t for attempt in self.attempts.values())
        times.extend(outcome.t for outcome in self.outcomes.values())
        return max(times)

    def wall_ms(self, t: float) -> int:
        """Convert the writer's monotonic time to ms since 1970, unaffected by later clock steps."""
        return self.heading.wall_ms + round((t - self.heading.t) * 1_000)

    def at(self, wall_ms: int) -> float:
        """The reverse of `wall_ms`."""
        return self.heading.t + (wall_ms - self.heading.wall_ms) / 1_000


@dataclass(slots=True)
class ReadingRun:
    """The records of one run of `ledger read`."""

    heading: Reading
    found: list[FoundMessage] = field(default_factory=list)
    damaged: list[Damaged] = field(default_factory=list)
    # by broker name and queue id
    queues: dict[tuple[str, int], QueueRead] = field(default_factory=dict)
    ended: Ended | None = None

    def position(self, record: FoundMessage | Damaged) -> StoredPosition:
        """Where it found the message."""
        return StoredPosition(self.heading.topic, record.broker, record.queue, record.offset)


@final
class Evidence:
    """The records to judge. Fill it file by file with `begin_file` and `add`."""

    def __init__(self) -> None:
        self.writers: dict[str, Writer] = {}
        self.readers: dict[str, ReadingRun] = {}
        self.flaws: list[str] = []  # damage that makes the files doubtful
        self.notes: list[str] = []  # facts to report that prove nothing
        self._file = ""
        self._now: Writer | ReadingRun | None = None
        self._records = 0

    def begin_file(self, name: str) -> None:
        """Begin a file: the next records are from it."""
        self._file = name
        self._now = None

    def add(self, record: Record) -> None:
        """Add one record. Raises RemoteProtocolError for one that cannot follow the others."""
        self._records += 1
        if self._records > RECORDS_MAX:
            raise RemoteProtocolError(f"more than {RECORDS_MAX} records in all; check fewer files")
        match record:
            case WritingBegun():
                self._now = self.writers.setdefault(record.writer, Writer(record))
            case Reading():
                self._now = self.readers.setdefault(record.reader, ReadingRun(record))
            case _:
                self._add_below(record)

    def _add_below(
        self, record: Attempt | SendOutcome | Ended | FoundMessage | Damaged | QueueRead
    ) -> None:
        """Add a record to the run whose heading came last in this file."""
        match self._now, record:
            case Writer() as writer, Attempt():
                writer.attempts[record.n] = record
            case Writer() as writer, SendOutcome():
                writer.outcomes[record.n] = record
            case ReadingRun() as reader, FoundMessage():
                reader.found.append(record)
            case ReadingRun() as reader, Damaged():
                reader.damaged.append(record)
            case ReadingRun() as reader, QueueRead():
                reader.queues[record.broker, record.queue] = record
            case (Writer() | ReadingRun()) as run, Ended():
                run.ended = record
            case _:
                kind = record.__struct_config__.tag
                raise RemoteProtocolError(f"a record {kind!r} without its heading")

    def end_file(self, *, torn_bytes: int = 0, problem: str = "") -> None:
        """End a file, with the bytes left over at its end."""
        if problem:
            self.flaws.append(f"{self._file}: {problem}; nothing after it was read")
            if isinstance(self._now, Writer):
                self._now.cut = True
        elif torn_bytes:
            self.notes.append(
                f"{self._file}: its last {torn_bytes} bytes are an incomplete record, as after a "
                "kill"
            )
