"""Decides which brokers a topic belongs on, from its retention and theirs.

    a topic without a retention ──▶ every broker that is not reserved
    a topic with one ─────────────▶ the brokers with the shortest retention that is long enough

A broker has one commit log, and deletes whole segments. So a topic gets its retention by being
placed on brokers that keep all messages at least that long. The retention is stored as Apache's
attribute `reserve.time`, in hours. A *reserved* broker takes only topics that have a retention.
"""

import math
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from broker_trio.model.parse.times import read_duration, refuse_ambiguity

RESERVE_TIME: Final = "reserve.time"
RESERVED_SETTING: Final = "reservedForRetention"  # `topics.reserved` in GET_BROKER_CONFIG
HOURS_MAX: Final = 3_650 * 24
"""A larger `reserve.time` means no retention: topics stored before 0.11.0 have milliseconds."""
NO_TOPIC_RETENTION: Final = 0


class TopicRetention(NamedTuple):
    """A topic, and the hours for which its messages are to be kept at least."""

    hours: int
    topic: str


class BrokerRetention(NamedTuple):
    """How long a broker keeps messages, and whether it takes only topics with a retention."""

    hours: int
    is_reserved: bool = False


def retention_hours_of(attributes: Mapping[str, str]) -> int:
    """The retention in a topic's attributes, or `NO_TOPIC_RETENTION`."""
    text = attributes.get(RESERVE_TIME, "")
    is_number = text.isascii() and text.isdecimal() and len(text) <= len(str(HOURS_MAX))
    return int(text) if is_number and int(text) <= HOURS_MAX else NO_TOPIC_RETENTION


def place_topic(
    hours: int, brokers: Mapping[str, BrokerRetention], present: Iterable[str] = ()
) -> list[str]:
    """The brokers that take new messages of a topic with this retention; empty if none fits.

    The topic stays on those of the `present` brokers that keep it long enough, because stored
    messages do not move.
    """
    fitting = {name: broker for name, broker in brokers.items() if broker.hours >= hours}
    if hours == NO_TOPIC_RETENTION:
        chosen = {name for name, broker in fitting.items() if not broker.is_reserved}
    else:
        shortest = min((broker.hours for broker in fitting.values()), default=None)
        chosen = {name for name, broker in fitting.items() if broker.hours == shortest}
    return sorted(chosen.union(fitting.keys() & set(present)))


def read_retention(value: object) -> int:
    """Hours, rounded up, from a duration; `NO_TOPIC_RETENTION` from `none`. Raises `ValueError`."""
    text = str(value).strip()
    if text.lower() == "none":
        return NO_TOPIC_RETENTION
    refuse_ambiguity(text)
    advice = f"write hours, days or weeks up to {retention_text(HOURS_MAX)}, such as 36h or 30d"
    try:
        hours = read_duration(text) / 3_600
    except ValueError:
        raise ValueError(f"{text!r} is not a retention; {advice}") from None
    # The lower limit also catches 6m, where months were meant.
    if not 1 <= hours <= HOURS_MAX:
        problem = "less than an hour" if hours < 1 else "too long"
        raise ValueError(f"{text!r} is {problem}; {advice}")
    return math.ceil(round(hours, 6))


def retention_text(hours: int) -> str:
    """Hours as people write them: `36h`, `30d`."""
    return f"{hours // 24}d" if hours and hours % 24 == 0 else f"{hours}h"


def describe_no_fit(topic: str, hours: int, brokers: Mapping[str, BrokerRetention]) -> str:
    """Why `place_topic` has found no broker."""
    if hours == NO_TOPIC_RETENTION:
        return f"topic {topic} has no retention, and every broker is reserved for those with one"
    longest = max((broker.hours for broker in brokers.values()), default=0)
    return (
        f"topic {topic} needs a retention of {retention_text(hours)}, and no broker keeps "
        f"messages for more than {retention_text(longest)}"
    )
