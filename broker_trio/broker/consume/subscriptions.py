"""Compares the subscriptions of a group's members, and describes how they differ.

Each member reads only its share of the queues. So while members have different tags or topics, some
messages lie in the queues of members that do not want them, and wait (filter_waits.py). As in
RocketMQ a difference is not refused: a rolling deployment passes through it.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

import msgspec

from broker_trio.broker.groups.tags import Tag, name_all, split_filter
from broker_trio.model.names import is_retry
from broker_trio.model.subscription import TAG, SubscriptionData
from broker_trio.wire.bodies.heartbeat import CONSUME_ACTIVELY, CONSUME_POP, ConsumerData
from broker_trio.wire.pop.bodies import PROXY_FILTER_CHARS_MAX

NAMED_MAX: Final = 4  # subscriptions in a description
EXPRESSION_CHARS_MAX: Final = 100  # of each
FROM_FIRST_OFFSET: Final = "CONSUME_FROM_FIRST_OFFSET"

FilterKey = frozenset[str] | str
"""The tags of a filter, whose order means nothing, or an SQL92 expression."""


class VariantKey(NamedTuple):
    """Identifies a member's subscriptions, and is equal for members that agree.

    Retry topics are left out, because only some clients subscribe to them.
    """

    message_model: str
    filters: frozenset[tuple[str, FilterKey]]
    topics: frozenset[str]


class Variant(msgspec.Struct, eq=False):
    """The subscriptions of some members of a group, from the latest heartbeat of one of them.

    A variant is *vague* if its members' reads may have filters that the heartbeat does not name.
    Java's `DefaultMQPullConsumer` names `*` whatever it pulls, its lite pull consumer names nothing
    for the queues that it assigns itself, and a proxy shortens long filters.
    """

    key: VariantKey
    subscriptions: dict[str, SubscriptionData] = {}  # by topic
    tags: frozenset[Tag] = frozenset()  # without those of vague filters
    tags_by_topic: dict[str, list[Tag]] = {}  # the same
    read_tags: dict[tuple[str, int], frozenset[Tag]] = {}  # if vague: of each queue's last read
    is_vague: bool = False
    starts_at_first: bool = False
    pops: bool = False
    weight: int = 0  # in bytes
    members: int = 0

    def update(
        self, data: ConsumerData, subscriptions: list[SubscriptionData], *, is_proxied: bool
    ) -> None:
        """Take the heartbeat of a member, or what a proxy's list says of its client."""
        is_first = not self.subscriptions
        self.subscriptions = {one.topic: one for one in subscriptions}
        self.starts_at_first = data.consume_from_where == FROM_FIRST_OFFSET
        self.pops |= data.consume_type == CONSUME_POP  # Java's push consumer shows it by popping.
        if not is_first:
            return  # The key says that the filters are the same.
        pulls_by_itself = data.consume_type == CONSUME_ACTIVELY
        self.is_vague = not self.key.topics
        for one in subscriptions:
            own = [] if is_retry(one.topic) else split_filter(one)
            is_shortened = is_proxied and len(one.sub_string) >= PROXY_FILTER_CHARS_MAX
            if is_shortened or (pulls_by_itself and own == [name_all(one.topic)]):
                self.is_vague = True
            elif own:
                self.tags_by_topic[one.topic] = own
        self.tags = frozenset(tag for tags in self.tags_by_topic.values() for tag in tags)


def filter_key(subscription: SubscriptionData) -> FilterKey:
    is_tags = subscription.expression_type == TAG
    return subscription.tags_set if is_tags else subscription.sub_string.strip()


def variant_key(message_model: str, subscriptions: Iterable[SubscriptionData]) -> VariantKey:
    filters = frozenset(
        (one.topic, filter_key(one)) for one in subscriptions if not is_retry(one.topic)
    )
    return VariantKey(message_model, filters, frozenset(topic for topic, _ in filters))


def describe_difference(clients: Mapping[Variant, str]) -> str:
    """One difference between two or more variants; `clients` has a member's id for each."""
    first, second, *_ = clients
    topics = sorted({topic for topic, _ in first.key.filters ^ second.key.filters})
    parts = []
    for variant, client_id in list(clients.items())[:NAMED_MAX]:
        others = f" (and {variant.members - 1} more)" if variant.members > 1 else ""
        does = (
            _describe_subscription(variant, topics[0])
            if topics
            else f"is {variant.key.message_model}"
        )
        parts.append(f"{client_id}{others} {does}")
    if len(clients) > NAMED_MAX:
        parts.append(f"{len(clients)} different subscriptions in all")
    if len(topics) > 1:
        parts.append(f"{len(topics)} topics differ")
    return "; ".join(parts)


def _describe_subscription(variant: Variant, topic: str) -> str:
    name = topic[:EXPRESSION_CHARS_MAX]
    own = variant.subscriptions.get(topic)
    if own is None:
        return f"does not read {name}"
    return f"reads {name} with filter {own.sub_string[:EXPRESSION_CHARS_MAX]!r}"
