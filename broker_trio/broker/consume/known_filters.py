"""Records the filters of one group, and the queues that wait for a member with another one. No I/O.

filter_waits.py keeps these records current, and sorting.py decides by them. A filter goes through
three states:

    present    a member's heartbeat names it, or a pop has brought it
    absent     for `ABSENT_S` after that, since its member may be restarting or reconnecting
    departed   until the group has passed the messages that were stored in the first two states

A filter is *awaited* in the first two states.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

import msgspec

from broker_trio.broker.consume.subscriptions import FilterKey, VariantKey, filter_key
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.subscription import ALL, TAG, SubscriptionData, build_subscription

ABSENT_S: Final = 45.0  # Java's and Go's clients send a heartbeat every 30 s.
TOPIC_FILTERS_MAX: Final = 16  # of one group; further ones count as `*`
SAVED_BYTES_MAX: Final = 16 << 10  # a quarter of what a group's settings may take
SAVED_TOPICS_MAX: Final = 100  # if the filters are too long, and are saved as `*`

_SAVED: Final = msgspec.json.Decoder(list[tuple[str, str, str]])

QueueEnds = dict[int, int]
"""The next offset of each queue of a topic, by queue id."""


@dataclass(slots=True, eq=False)
class KnownFilter:
    """A filter that some member of the group has, or has had."""

    subscription: SubscriptionData
    seen_at: float  # by the monotonic clock
    is_named: bool = False  # by the heartbeat of a member that is online
    ends: QueueEnds | None = None  # when it was last awaited

    def is_awaited(self, now: float) -> bool:
        return self.is_named or now < self.seen_at + ABSENT_S


class ReadQueue(NamedTuple):
    """A queue that a group reads. Under pop, its redeliveries wait apart from its new messages."""

    topic: str
    queue_id: int
    is_redelivery: bool = False


@dataclass(slots=True)
class QueueWait:
    """A message that has stopped the `readers` of its queue, each known by its filters."""

    offset: int
    since: float
    checked_at: float
    readers: set[FilterKey | VariantKey] = field(default_factory=set)


@final
class GroupFilters:
    """The filters and waiting queues of one group that has a filter wait."""

    def __init__(self, config: SubscriptionGroupConfig, wait_s: int) -> None:
        self.config = config
        self.wait_s = wait_s
        self.topics: dict[str, dict[FilterKey, KnownFilter]] = {}
        self.waits: dict[ReadQueue, QueueWait] = {}
        self.filters_differ = False  # Some topic has several filters.
        self.topics_differ = False
        self.unread_since: float | None = None  # Queues have gone to members without their topic.

    @property
    def differs(self) -> bool:
        return self.filters_differ or self.topics_differ

    @property
    def needs_clock(self) -> bool:
        """Whether something may change here without a request."""
        filters = (known for topic in self.topics.values() for known in topic.values())
        return self.differs or bool(self.waits) or not all(known.is_named for known in filters)

    def note(self, subscription: SubscriptionData, now: float, *, has_room: bool) -> KnownFilter:
        """Record that a member has this filter now.

        At a limit it is recorded as `*`, so that too many messages wait rather than too few.
        """
        filters = self.topics.setdefault(subscription.topic, {})
        key = filter_key(subscription)
        if filters and key not in filters and (len(filters) >= TOPIC_FILTERS_MAX or not has_room):
            subscription = SubscriptionData(subscription.topic)
            key = filter_key(subscription)
        known = filters.get(key)
        if known is None:
            known = filters[key] = KnownFilter(subscription, now)
            self.filters_differ |= len(filters) > 1
            # A new deployment gets the whole wait, even where an earlier one has used it up.
            self.waits = {
                queue: wait for queue, wait in self.waits.items() if not self.is_over(wait, now)
            }
        known.seen_at = now
        known.ends = None
        return known

    def is_over(self, wait: QueueWait, now: float) -> bool:
        return now - wait.since >= self.wait_s

    def release_unnamed(self, named: set[KnownFilter], now: float) -> None:
        """Make the filters absent that heartbeats have named so far, except those in `named`.

        A topic's only filter is forgotten at once: nobody else has read the topic.
        """
        for topic, filters in list(self.topics.items()):
            for known in filters.values():
                if known.is_named and known not in named:
                    known.seen_at = now
                    if len(filters) == 1:
                        del self.topics[topic]
                known.is_named = known in named

    def expire(
        self,
        now: float,
        find_ends: Callable[[str], QueueEnds],
        has_passed: Callable[[str, QueueEnds], bool],
    ) -> None:
        """Forget the departed filters that no message is left for, and waits that nobody reads."""
        for topic, filters in list(self.topics.items()):
            for key, known in list(filters.items()):
                if known.is_awaited(now):
                    continue
                if known.ends is None:
                    known.ends = find_ends(topic)
                if len(filters) == 1 or has_passed(topic, known.ends):
                    del filters[key]
            if not filters:
                del self.topics[topic]
        self.filters_differ = any(len(filters) > 1 for filters in self.topics.values())
        self.waits = {
            queue: wait for queue, wait in self.waits.items() if now < wait.checked_at + ABSENT_S
        }

    def find_longest_wait_s(self, now: float) -> float | None:
        """Return for how long a queue has waited, or None if none does."""
        times = [wait.since for wait in self.waits.values()]
        if self.unread_since is not None:
            times.append(self.unread_since)
        return now - min(times) if times else None

    def list_differing(self) -> list[SubscriptionData]:
        """Return the filters of the topics that have several."""
        several = (filters for filters in self.topics.values() if len(filters) > 1)
        return [known.subscription for filters in several for known in filters.values()]


def encode_filters(subscriptions: Iterable[SubscriptionData]) -> str:
    """Return the value of the attribute `DIFFERING_FILTERS`; empty without a subscription."""
    rows = sorted((one.topic, one.expression_type, one.sub_string) for one in subscriptions)
    text = msgspec.json.encode(rows)
    if len(text) > SAVED_BYTES_MAX:
        topics = sorted({topic for topic, _, _ in rows})[:SAVED_TOPICS_MAX]
        text = msgspec.json.encode([(topic, TAG, ALL) for topic in topics])
    return text.decode() if rows else ""


def decode_filters(text: str) -> list[SubscriptionData]:
    """Parse what `encode_filters` wrote. Raises `ValueError`."""
    try:
        rows = _SAVED.decode(text)
    except msgspec.DecodeError as error:
        raise ValueError(f"not a list of filters: {error}") from error
    return [build_subscription(topic, expression, kind) for topic, kind, expression in rows]
