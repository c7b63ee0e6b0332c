"""Defines a consumer group's subscription to a topic: all messages, some tags, or SQL92.

The broker compares the hashes of tags (`code_set`) in the consume queue, which may let a few
messages too many pass; the client compares the tags themselves. Brokers must not trust a client's
`code_set`: `build_subscription` makes it from the expression.
"""

from typing import Final

import msgspec

from broker_trio.model.hashes import signed32, tags_code

ALL: Final = "*"
TAG: Final = "TAG"
SQL92: Final = "SQL92"
TAGS_MAX: Final = 4096  # tags in one expression; RocketMQ has no limit


class SubscriptionData(msgspec.Struct, frozen=True, rename="camel"):
    """A subscription to one topic. With an empty `code_set` every message passes."""

    topic: str
    sub_string: str = ALL
    tags_set: frozenset[str] = frozenset()
    code_set: frozenset[int] = frozenset()
    sub_version: int = 0  # the client's time in ms; a newer subscription replaces an older one
    expression_type: str = TAG
    class_filter_mode: bool = False

    def matches(self, tags_code: int) -> bool:
        """Whether a message passes, by the tags code in its consume-queue entry.

        An entry has 64 bits for the code. As in RocketMQ, only the low 32, a tag's hash, count.
        """
        return not self.code_set or signed32(tags_code) in self.code_set


def build_subscription(
    topic: str, expression: str | None, expression_type: str | None = TAG, sub_version: int = 0
) -> SubscriptionData:
    """Make a subscription from its expression. Raises `ValueError` with a text for the user."""
    kind = expression_type or TAG
    text = (expression or "").strip()
    if kind == SQL92:
        if not expression or not text:
            raise ValueError("an SQL92 subscription without an expression")
        # The expression is not stripped, because a final comment needs its line break.
        return SubscriptionData(topic, expression, sub_version=sub_version, expression_type=SQL92)
    if kind != TAG:
        raise ValueError(f"unknown expression type {kind!r}, known are TAG and SQL92")
    if text in ("", ALL):
        return SubscriptionData(topic, sub_version=sub_version)
    tags = frozenset(tag for piece in text.split("||") if (tag := piece.strip()))
    if not tags:
        raise ValueError(f"no tag in the expression {text!r}")
    if len(tags) > TAGS_MAX:
        raise ValueError(f"{len(tags)} tags in one expression, at most {TAGS_MAX} are allowed")
    return SubscriptionData(topic, text, tags, frozenset(map(tags_code, tags)), sub_version)
