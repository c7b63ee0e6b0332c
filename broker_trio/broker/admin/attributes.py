"""Parses, checks and applies changes to the attributes of topics and groups.

    "+message.type=FIFO,+reserve.time=720,-cleanup.policy"     + set, - remove

Attributes are stored without the sign. An unknown attribute, or a value that this broker does not
support, is refused when the topic or group is created. `model/settings/attributes.py` says what
each does.
"""

from collections.abc import Callable
from typing import Final

from broker_trio.broker.consume.known_filters import decode_filters
from broker_trio.model import lite
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import DIFFERING_FILTERS, FILTER_WAIT, FILTER_WAIT_MAX_S, PAUSED_SINCE
from broker_trio.model.names import check_topic
from broker_trio.model.settings.placement import RESERVE_TIME

Values = frozenset[str] | range | Callable[[str], object]
"""The allowed texts, the allowed numbers, or a check that raises `ValueError`."""

BOOLEANS: Final = frozenset({"true", "false"})

OF_TOPICS: Final[dict[str, Values]] = {
    "message.type": frozenset(
        {
            "UNSPECIFIED",
            "NORMAL",
            "FIFO",
            "DELAY",
            "TRANSACTION",
            "PRIORITY",
            "MIXED",
            lite.LITE_TYPE,
        }
    ),
    "queue.type": frozenset({"SimpleCQ"}),
    "cleanup.policy": frozenset({"DELETE"}),
    RESERVE_TIME: range(-1, 2**63),  # hours
    lite.LITE_EXPIRATION: range(-1, lite.LITE_EXPIRATION_MINUTES_MAX + 1),
}
OF_GROUPS: Final[dict[str, Values]] = {
    "priority.factor": range(101),
    PAUSED_SINCE: range(10**18),
    FILTER_WAIT: range(FILTER_WAIT_MAX_S + 1),
    DIFFERING_FILTERS: decode_filters,
    lite.LITE_BIND_TOPIC: check_topic,
    lite.LITE_SUB_MODEL: frozenset({lite.LITE_SHARED, lite.LITE_EXCLUSIVE}),
    lite.LITE_SUB_WILDCARD: BOOLEANS,
    lite.LITE_RESET_EXCLUSIVE: BOOLEANS,
    lite.LITE_RESET_UNSUBSCRIBE: BOOLEANS,
    lite.LITE_CLIENT_QUOTA: range(-1, 2**31),
    lite.LITE_CLIENT_EVENTS_MAX: range(10, 2**31),
}
DIGITS_MAX: Final = 19


def merged_attributes(
    known: dict[str, Values], present: dict[str, str], changes: dict[str, str]
) -> dict[str, str]:
    """The attributes after `changes`, whose names start with `+` (set) or `-` (remove).

    A name without a sign is set. Raises `Refused` 1 for a change that is not `known`. An unknown
    attribute that is present stays, since another broker may support it. The signs that version
    0.4.0 stored with the attributes of groups are removed.
    """
    merged = {
        name.removeprefix("+"): value
        for name, value in present.items()
        if not name.startswith(("+", "-")) or name.removeprefix("+") in known
    }
    for signed, value in changes.items():
        name = signed.removeprefix("+").removeprefix("-")
        if name not in known:
            raise _build_refusal(name, f"unknown, there are {', '.join(sorted(known))}")
        if signed.startswith("-"):
            merged.pop(name, None)
            continue
        _check(name, value, known[name])
        merged[name] = value
    return merged


def _check(name: str, value: str, allowed: Values) -> None:
    if callable(allowed):
        try:
            allowed(value)
        except ValueError as error:
            raise _build_refusal(name, str(error)) from None
        return
    if not isinstance(allowed, range):
        if value not in allowed:
            raise _build_refusal(name, f"{value!r} is none of {', '.join(sorted(allowed))}")
        return
    digits = value.removeprefix("-")
    is_number = digits.isascii() and digits.isdecimal() and len(digits) <= DIGITS_MAX
    if not is_number or int(value) not in allowed:
        raise _build_refusal(name, f"{value!r} is not a number from {allowed[0]} to {allowed[-1]}")


def parse_attributes(text: str) -> dict[str, str]:
    """Parse `+a=b,-c` into a map of signed names. Raises `Refused` 1."""
    changes: dict[str, str] = {}
    for piece in text.split(","):
        name, equals, value = piece.strip().partition("=")
        if not name:
            continue
        if not name.startswith(("+", "-")) or (name.startswith("+") and not equals):
            raise _build_refusal(name, "write +name=value to set it, -name to remove it")
        if name in changes:
            raise _build_refusal(name, "given twice")
        changes[name] = value
    return changes


def _build_refusal(name: str, problem: str) -> Refused:
    return Refused(ResponseCode.SYSTEM_ERROR, f"attribute {name}: {problem}")
