"""Records what the clients of a simulated cluster did and saw, for the checkers.

Each simulated run has one `History`. Its producers and consumers add to it as they go, and at the
end checkers compare what was acknowledged with what was delivered and stored. Its entries are:

    SendAttempt     one attempt of a producer to send a message, and its outcome
    SimDelivery     one message that a consumer got
    SimSendBack     one message that a consumer sent back for a retry
    GroupOffset     the committed offset of a group in one queue
    FinalMessage    one message that is in a queue at the end of the run
    BrokerLife      the starts, kills and power losses of one broker

The outcome of an attempt:

    ACKED      SEND_OK: the message must be kept, as `durability` says
    REFUSED    a response that says the message is not stored
    UNKNOWN    no response, a broken connection, or "it may be lost": stored once, or not
    NOT_SENT   it never left the client
    PENDING    the run or the client ended first: as UNKNOWN

Every body is unique, so a body identifies its attempt.
"""

from dataclasses import dataclass, field
from enum import Enum
from math import inf
from typing import NamedTuple, final


class AttemptOutcome(Enum):
    """The outcome of an attempt to send."""

    PENDING = "pending"
    ACKED = "acked"
    REFUSED = "refused"
    UNKNOWN = "unknown"
    NOT_SENT = "not sent"


@dataclass(slots=True)
class SendAttempt:
    """One attempt to send. Times are virtual seconds; `queue_offset` is −1 unless acknowledged."""

    producer: str
    number: int  # of this producer's attempts, from 1
    topic: str
    body: bytes
    began: float
    delay_level: int = 0
    outcome: AttemptOutcome = AttemptOutcome.PENDING
    ended: float = 0.0
    broker: str = ""
    queue_id: int = -1
    queue_offset: int = -1
    durability: str = ""  # "memory" or "disk"; with two copies "replicated" or "replicated_disk"
    physical_offset: int = -1  # in the broker's commit log; −1 unless acknowledged
    code: int = 0
    reason: str = ""
    batch: int = 0  # number of the first attempt of its batch; 0 if it was sent alone
    burst: int = 0  # the same for attempts made at the same time, each with its own outcome

    def __str__(self) -> str:
        location = f" at {self.broker}/{self.topic}/{self.queue_id}@{self.queue_offset}"
        return (
            f"{self.producer} #{self.number} ({len(self.body)} bytes, {self.outcome.value} "
            f"{self.began:.4f} to {self.ended:.4f} s"
            f"{location if self.queue_offset >= 0 else ' in ' + self.topic})"
        )


class SimDelivery(NamedTuple):
    """One message that a consumer got, `at` virtual seconds."""

    consumer: str
    broker: str
    topic: str
    queue_id: int
    offset: int
    physical_offset: int
    body: bytes
    at: float
    store_ms: int
    reconsume_times: int


class SimSendBack(NamedTuple):
    """A message that a consumer sent back for a retry, at a delay level."""

    consumer: str
    group: str
    body: bytes
    reconsume_times: int  # of the failed delivery
    level: int
    began: float
    ended: float
    accepted: bool  # else it was refused, or the outcome is unknown


class FinalMessage(NamedTuple):
    """A message that is in a queue at the end of the run."""

    broker: str
    topic: str
    queue_id: int
    offset: int
    body: bytes
    store_ms: int
    reconsume_times: int
    properties: dict[str, str]


class GroupOffset(NamedTuple):
    """A group's committed offset in a queue, and the queue's end, asked for after it."""

    group: str
    broker: str
    topic: str
    queue_id: int
    committed: int
    end: int
    at: float


class BrokerTurn(NamedTuple):
    """An event in a broker's life: "ready", "kill", "power", "stop" or "crash"."""

    what: str
    at: float


@final
class BrokerLife:
    """The events of one broker. A "kill" keeps the page cache, a "power" does not."""

    def __init__(self) -> None:
        self.events: list[BrokerTurn] = []

    def add(self, what: str, at: float) -> None:
        self.events.append(BrokerTurn(what, at))

    def _safe_since(self, at: float, flush_s: float) -> float:
        """Return when bytes written at the time `at` were sure to be on disk.

        That is `flush_s` later. If the process died before then, it is when the next process became
        ready, because recovery rewrites and flushes the log's tail.
        """
        deadline = at + flush_s
        for event in self.events:
            if event.at < at:
                continue
            if event.what != "ready" and event.at < deadline:
                deadline = inf
            elif event.what == "ready" and deadline == inf:
                return event.at
        return deadline

    def may_lose(self, began: float, ended: float, flush_s: float) -> bool:
        """Whether a power loss may have taken bytes that were written between the two times."""
        safe = max(self._safe_since(at, flush_s) for at in (began, ended))
        return any(event.what == "power" and began <= event.at <= safe for event in self.events)


@dataclass(slots=True)
class History:
    """Everything that clients did and saw in one run."""

    sent: list[SendAttempt] = field(default_factory=list)
    deliveries: list[SimDelivery] = field(default_factory=list)
    send_backs: list[SimSendBack] = field(default_factory=list)
    offsets: list[GroupOffset] = field(default_factory=list)
    lives: dict[str, BrokerLife] = field(default_factory=dict)  # by host name
    final: list[FinalMessage] = field(default_factory=list)
    # The bounds of each queue at the end of the run, by broker, topic and queue id.
    first_offsets: dict[tuple[str, str, int], int] = field(default_factory=dict)
    end_offsets: dict[tuple[str, str, int], int] = field(default_factory=dict)
    healed_at: float = 0.0  # when the last fault was over
    faults: int = 0  # without those in `lives`: links, clocks, disks, nameservers, operators

    def attempts(self) -> dict[bytes, SendAttempt]:
        """The attempts by their bodies."""
        return {sent.body: sent for sent in self.sent}

    def count(self, outcome: AttemptOutcome) -> int:
        return sum(sent.outcome is outcome for sent in self.sent)

    def crashed(self, after: float, before: float) -> bool:
        """Whether a broker was killed or lost power between the two times."""
        return any(
            event.what in {"kill", "power"} and after <= event.at <= before
            for life in self.lives.values()
            for event in life.events
        )
