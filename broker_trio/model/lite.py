"""Defines the names of lite topics, and the attributes of their parents and groups.

A lite topic is a small ordered queue inside a parent topic, created by its first message. That
message is stored once, in a queue of the parent, with three properties:

    __LITE_TOPIC               chat-17               from the producer
    INNER_MULTI_DISPATCH       %LMQ%$chats$chat-17   from the master: the name of the lite queue
    INNER_MULTI_QUEUE_OFFSET   41                    from the master: the lite offset
"""

import re
from collections.abc import Mapping
from typing import Final, Literal, NamedTuple, get_args

from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.message import (
    PROPERTY_INNER_MULTI_DISPATCH,
    PROPERTY_INNER_MULTI_QUEUE_OFFSET,
    MessageExt,
)
from broker_trio.model.names import LMQ_PREFIX
from broker_trio.model.topic import TopicConfig

LITE_TYPE: Final = "LITE"  # the parent's `message.type`
LITE_NAME_LENGTH_MAX: Final = 64
LITE_QUEUE_PREFIX: Final = LMQ_PREFIX + "$"
RETURNED_OFFSETS: Final = 10**15
"""A pop from a lite topic adds this to the offset of a dead letter that was sent back for a retry.

A proxy may keep only a part of the message's receipt handle. With such an offset, its ack still
cannot be mistaken for that of another message of the lite topic.
"""

# Attributes of a parent
LITE_EXPIRATION: Final = "lite.topic.expiration"  # minutes after the last send; -1 or 0: never
LITE_EXPIRATION_MINUTES_MAX: Final = 43_200
# Attributes of a group
LITE_BIND_TOPIC: Final = "lite.bind.topic"
LITE_SUB_MODEL: Final = "lite.sub.model"
LITE_SHARED: Final = "Shared"
LITE_EXCLUSIVE: Final = "Exclusive"
LITE_SUB_WILDCARD: Final = "lite.sub.wildcard"
LITE_RESET_EXCLUSIVE: Final = "lite.sub.reset.offset.exclusive"
LITE_RESET_UNSUBSCRIBE: Final = "lite.sub.reset.offset.unsubscribe"
LITE_CLIENT_QUOTA: Final = "lite.sub.client.quota"
LITE_CLIENT_QUOTA_DEFAULT: Final = 2_000
LITE_SET_NAMES_MAX: Final = 20_000  # of one client, whatever its quota: they are loaded together
LITE_CLIENT_EVENTS_MAX: Final = "lite.sub.client.max.event.cnt"

LiteMode = Literal["shared", "exclusive", "wildcard"]
LITE_MODES: Final[tuple[LiteMode, ...]] = get_args(LiteMode)

_LEGAL: Final = re.compile(r"[a-zA-Z0-9_-]+\Z")


def check_lite_topic(name: str) -> None:
    """Raise `ValueError`, with a text for the user, for an illegal name of a lite topic."""
    if not name.strip():
        raise ValueError("the lite topic is blank")
    if len(name) > LITE_NAME_LENGTH_MAX:
        raise ValueError(
            f"the lite topic has {len(name)} characters, at most {LITE_NAME_LENGTH_MAX} are allowed"
        )
    if _LEGAL.match(name) is None:
        raise ValueError(f"the lite topic {name!r} has characters other than a-zA-Z0-9_-")


def lite_queue_name(parent: str, name: str) -> str:
    """Apache's name for the queue of a lite topic: `%LMQ%$parent$name`."""
    return f"{LITE_QUEUE_PREFIX}{parent}${name}"


def split_lite_queue_name(queue_name: str) -> tuple[str, str] | None:
    """The parent and the name; None for anything but the queue of a lite topic."""
    if not queue_name.startswith(LITE_QUEUE_PREFIX):
        return None
    parent, _, name = queue_name.removeprefix(LITE_QUEUE_PREFIX).partition("$")
    if not parent or _LEGAL.match(name) is None:
        return None
    return parent, name


class LiteOffset(NamedTuple):
    """The next message that a group reads in a lite topic."""

    parent: str
    name: str
    group: str
    offset: int


def find_lite_offsets(table: Mapping[str, Mapping[int, int]]) -> list[LiteOffset]:
    """The entries of Apache's table of offsets that are about lite topics."""
    found = []
    for key, queues in table.items():
        queue_name, _, group = key.rpartition("@")
        queue = split_lite_queue_name(queue_name)
        if queue is not None and group and 0 <= queues.get(0, -1) < 2**63:
            parent, name = queue
            found.append(LiteOffset(parent, name, group, queues[0]))
    return found


def lite_position(message: MessageExt) -> tuple[str, int] | None:
    """The name and the lite offset of a stored message; None if it is in no lite topic."""
    queue = split_lite_queue_name(message.properties.get(PROPERTY_INNER_MULTI_DISPATCH, ""))
    offset = message.properties.get(PROPERTY_INNER_MULTI_QUEUE_OFFSET, "")
    if queue is None or not (offset.isascii() and offset.isdecimal() and len(offset) <= 18):
        return None
    parent, name = queue
    return (name, int(offset)) if parent == message.topic else None


def without_lite_position(properties: dict[str, str]) -> dict[str, str]:
    """Return the properties for a copy of a message: without its lite queue and lite offset."""
    if not properties.get(PROPERTY_INNER_MULTI_DISPATCH, "").startswith(LITE_QUEUE_PREFIX):
        return properties
    inner = (PROPERTY_INNER_MULTI_DISPATCH, PROPERTY_INNER_MULTI_QUEUE_OFFSET)
    return {name: value for name, value in properties.items() if name not in inner}


def is_lite_parent(config: TopicConfig) -> bool:
    return config.attributes.get("message.type") == LITE_TYPE


def lite_expiration_minutes(config: TopicConfig) -> int:
    """How long after its last send a lite topic of this parent is deleted; -1 for never."""
    minutes = _read_number(config.attributes, LITE_EXPIRATION, -1)
    return minutes if minutes > 0 else -1


def bound_parent(config: SubscriptionGroupConfig) -> str | None:
    """The parent whose lite topics the group consumes; None for a plain group."""
    return config.attributes.get(LITE_BIND_TOPIC) or None


def is_exclusive_group(config: SubscriptionGroupConfig) -> bool:
    return config.attributes.get(LITE_SUB_MODEL) == LITE_EXCLUSIVE


def is_wildcard_group(config: SubscriptionGroupConfig) -> bool:
    return config.attributes.get(LITE_SUB_WILDCARD) == "true"


def lite_mode(config: SubscriptionGroupConfig) -> LiteMode:
    if is_wildcard_group(config):
        return "wildcard"
    return "exclusive" if is_exclusive_group(config) else "shared"


def lite_client_quota(config: SubscriptionGroupConfig) -> int:
    """How many lite topics one client of the group may subscribe to."""
    quota = _read_number(config.attributes, LITE_CLIENT_QUOTA, -1)
    return quota if quota >= 0 else LITE_CLIENT_QUOTA_DEFAULT


def _read_number(attributes: dict[str, str], name: str, default: int) -> int:
    """Read a numeric attribute, or return `default`. Another broker may have stored any text."""
    text = attributes.get(name, "")
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= 18 else default
