"""Compares the subscriptions of a group's members, and describes how they differ.

Each member reads only its share of the queues. So members with different tags skip each other's
messages, and with different topics some queues are read by nobody, unless filter_waits.py prevents
it. As in RocketMQ a difference is not refused: a rolling deployment passes through it.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

import msgspec

from broker_trio.model.names import is_retry
from broker_trio.model.subscription import TAG, SubscriptionData

NAMED_MAX: Final = 4  # subscriptions in a description
EXPRESSION_CHARS_MAX: Final = 100  # of each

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
    """The subscriptions of some members of a group, from the latest heartbeat of one of them."""

    key: VariantKey
    subscriptions: list[SubscriptionData] = []
    weight: int = 0  # in bytes
    members: int = 0
    is_proxied: bool = False  # whether that heartbeat was a proxy's list of its clients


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
    for one in variant.subscriptions:
        if one.topic == topic:
            return f"reads {name} with filter {one.sub_string[:EXPRESSION_CHARS_MAX]!r}"
    return f"does not read {name}"
