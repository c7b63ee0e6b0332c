"""Defines the balance of a consumer group in a topic: the state of every stored message.

    stored = done + waiting + in_flight + retrying + dead + filtered + skipped + unknown
    done   = acknowledged + unobserved - retry_copies - dead

Each broker computes its share, and sends it to our clients with GET_CONSUME_STATS. A failed message
is copied to the retry or dead-letter topic, and its original is acknowledged. The copy may be at
another broker, so `done` follows only from the sum of the shares. Messages are *unobserved* if the
group has committed past them, but no broker recorded their delivery; `done` is then an estimate.
What no state explains is unknown.
"""

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple, get_args

import msgspec

SkipCause = Literal["started_later", "reset", "retention", "damaged", "expired"]
SKIP_CAUSES: Final[tuple[SkipCause, ...]] = get_args(SkipCause)
LOSSES: Final[tuple[SkipCause, ...]] = ("retention", "damaged", "expired")
"""The causes that neither an operator nor a consumer has chosen."""
UNSELECTED: Final = "unselected"
"""A further cause, of which only the count is kept: messages expired that a tag had missed."""

MessageState = Literal[
    "done", "waiting", "in_flight", "retrying", "dead", "filtered", "skipped", "unknown"
]
STATES: Final[tuple[MessageState, ...]] = get_args(MessageState)


class CountBounds(NamedTuple):
    """The lowest and the highest value that the true count of a state may have."""

    least: int
    most: int


class Balance(msgspec.Struct, kw_only=True, rename="camel", gc=False):
    """The messages that a topic has ever stored, by their state for one group.

    Read the states with `counts` or `figures`, which add up to `stored`.
    """

    topic: str
    stored: int = 0
    acknowledged: int | None = None  # a broker saw delivery and commit; None if it records neither
    unobserved: int = 0  # a commit has passed them, and no broker has recorded their delivery
    waiting: int = 0  # not delivered yet
    in_flight: int = 0  # delivered, and neither acknowledged nor committed
    retry_leases: int = 0  # popped messages that wait for their next attempt
    retry_copies: int = 0  # in a delay level or in the retry topic
    dead: int = 0  # dead letters that were not sent back
    filtered: int = 0
    skipped: dict[str, int] = {}  # by cause
    unknown: int = 0  # passed while no broker counted, or known only to broadcasting members
    estimated: frozenset[str] = frozenset()  # the states whose counts may be off
    margins: dict[str, int] = {}  # the largest error by state; `stored` for an unlisted estimate

    unreadable: int = 0  # of `waiting`: in queues that the topic no longer lets groups read
    dead_deleted: int = 0  # of `dead`: retention has deleted their dead letters
    dead_dismissed: int = 0  # of `dead`: still stored, and dismissed by an operator
    unselected_tags: frozenset[str] = frozenset()  # They may get some of `filtered` later.
    has_started: bool = True  # the group has an offset in the topic, or has asked for messages
    has_left: bool = False  # its members read other topics, so the rest here is filtered out
    lost_at_ms: int | None = None  # when the group last passed deleted or damaged messages
    delivered_ago_ms: int | None = None  # None if the broker has seen none since it started
    acknowledged_ago_ms: int | None = None  # as above, for the last ack

    @property
    def lag(self) -> int:
        """The messages in the topic's readable queues that the group has still to consume."""
        return self.waiting - self.unreadable + self.in_flight + self.retry_leases

    def mark_estimates(self, states: Iterable[str], margin: int) -> None:
        """Mark these states as estimates, and add `margin` messages to their possible error."""
        for state in states if margin else ():
            self.margins[state] = self.find_margin(state) + margin
            self.estimated |= {state}

    def find_margin(self, state: str) -> int:
        return self.margins.get(state, max(self.stored, 1)) if state in self.estimated else 0

    def count_unobserved(self) -> int:
        """Count the messages that were committed without a recorded delivery.

        In a share without recorded deliveries, such as one that a client has estimated for
        Apache's broker, every message that is in no other state counts.
        """
        if self.acknowledged is not None:
            return self.unobserved
        unconsumed = self.waiting + self.in_flight + self.retry_leases
        undelivered = self.filtered + sum(self.skipped.values())
        return max(self.stored - unconsumed - undelivered - self.unknown, 0)

    def _collect_recorded_counts(self) -> dict[MessageState, int]:
        """The counts as they were recorded, in which a message may appear twice."""
        committed = (self.acknowledged or 0) + self.count_unobserved()
        counts: dict[MessageState, int] = {
            "done": committed - self.retry_copies - self.dead,
            "waiting": self.waiting,
            "in_flight": self.in_flight,
            "retrying": self.retry_leases + self.retry_copies,
            "dead": self.dead,
            "filtered": self.filtered,
            "skipped": sum(self.skipped.values()),
            "unknown": self.unknown,
        }
        counts["unknown"] += max(self.stored - sum(counts.values()), 0)
        return counts

    def counts(self) -> dict[MessageState, int]:
        """The count of each state. Those in `estimates` may be off."""
        return self._remove_surplus(self._collect_recorded_counts())

    def _remove_surplus(self, recorded: dict[MessageState, int]) -> dict[MessageState, int]:
        counts = recorded.copy()
        counts["done"] = max(counts["done"], 0)
        # A message counts twice if its copy exists while its original is not committed, or is
        # read again after a reset. The surplus is taken from these states in order, down to floors.
        # Reservations come last, because they prove that their messages will be delivered again.
        floors: tuple[tuple[MessageState, int], ...] = (
            ("done", 0),
            ("unknown", 0),
            ("in_flight", 0),
            ("retrying", self.retry_leases),
            ("dead", 0),
            ("filtered", 0),
            ("retrying", 0),
        )
        surplus = sum(counts.values()) - self.stored
        for state, floor in floors if surplus else ():
            taken = min(surplus, counts[state] - floor)
            counts[state] -= taken
            surplus -= taken
        return counts

    def estimates(self) -> set[MessageState]:
        """The states whose counts may be off."""
        recorded = self._collect_recorded_counts()
        return self._find_estimates(recorded, self._remove_surplus(recorded))

    def _find_estimates(
        self, recorded: dict[MessageState, int], counts: dict[MessageState, int]
    ) -> set[MessageState]:
        states = {one for one in STATES if one in self.estimated or counts[one] != recorded[one]}
        if self.count_unobserved():
            states.add("done")
        if counts["unknown"]:
            states.update(_PASSED_STATES)
        states.discard("unknown")
        return states

    def bounds(self) -> dict[MessageState, CountBounds]:
        """The range of each true count, among the messages of the brokers that have responded."""
        recorded = self._collect_recorded_counts()
        counts = self.counts()
        bounds = {state: CountBounds(count, count) for state, count in counts.items()}
        for state in self.estimates():
            count = counts[state]
            margin = self.find_margin(state) + abs(count - recorded[state])
            least = count - margin - (self.count_unobserved() if state == "done" else 0)
            most = count + margin + (recorded["unknown"] if state in _PASSED_STATES else 0)
            bounds[state] = CountBounds(max(least, 0), min(most, self.stored))
        return bounds

    def figures(self) -> dict[MessageState, int | None]:
        """The counts for people and scripts: an estimate of 0 is None, since it is not known."""
        recorded = self._collect_recorded_counts()
        counts = self._remove_surplus(recorded)
        estimates = self._find_estimates(recorded, counts)
        return {
            state: None if count == 0 and state in estimates else count
            for state, count in counts.items()
        }


_PASSED_STATES: Final[tuple[MessageState, ...]] = ("done", "filtered", "skipped")


def add_up(topic: str, shares: Iterable[Balance]) -> Balance:
    """Add the balances of several queues or brokers."""
    total = Balance(topic=topic, acknowledged=0, has_started=False)
    for share in shares:
        total.stored += share.stored
        total.acknowledged = (total.acknowledged or 0) + (share.acknowledged or 0)
        total.unobserved += share.count_unobserved()
        total.waiting += share.waiting
        total.in_flight += share.in_flight
        total.retry_leases += share.retry_leases
        total.retry_copies += share.retry_copies
        total.dead += share.dead
        total.filtered += share.filtered
        total.unknown += share.unknown
        total.unreadable += share.unreadable
        total.dead_deleted += share.dead_deleted
        total.dead_dismissed += share.dead_dismissed
        total.has_started |= share.has_started
        total.has_left |= share.has_left
        total.unselected_tags |= share.unselected_tags
        for cause, count in share.skipped.items():
            total.skipped[cause] = total.skipped.get(cause, 0) + count
        for state in sorted(share.estimated) if share.estimated else ():
            total.mark_estimates([state], share.find_margin(state))
        if share.lost_at_ms is not None:
            total.lost_at_ms = max(share.lost_at_ms, total.lost_at_ms or 0)
        if share.delivered_ago_ms is not None:
            total.delivered_ago_ms = _latest(share.delivered_ago_ms, total.delivered_ago_ms)
        if share.acknowledged_ago_ms is not None:
            total.acknowledged_ago_ms = _latest(
                share.acknowledged_ago_ms, total.acknowledged_ago_ms
            )
    return total


def _latest(ago_ms: int, other_ago_ms: int | None) -> int:
    return ago_ms if other_ago_ms is None else min(ago_ms, other_ago_ms)
