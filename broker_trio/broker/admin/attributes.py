"""Checks and applies changes to the attributes of topics and groups.

    "+message.type=FIFO,+reserve.time=720,-cleanup.policy"     + set, - remove

Attributes are stored without the sign. An unknown attribute, or a value that this broker does not
support, is refused when the topic or group is created. `model/settings/attribute_values.py` lists
the known ones.
"""

from typing import Final

from broker_trio.model.group import PAUSED_SINCE
from broker_trio.model.settings.attribute_values import (
    GROUP_VALUES,
    TOPIC_VALUES,
    Values,
    check_value,
    refuse_attribute,
)

OF_TOPICS: Final = TOPIC_VALUES
# Brokers set the last one themselves. A tool sends it back when it copies a group.
OF_GROUPS: Final[dict[str, Values]] = {**GROUP_VALUES, PAUSED_SINCE: range(10**18)}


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
            raise refuse_attribute(name, f"unknown, there are {', '.join(sorted(known))}")
        if signed.startswith("-"):
            merged.pop(name, None)
            continue
        try:
            check_value(value, known[name])
        except ValueError as error:
            raise refuse_attribute(name, str(error)) from None
        merged[name] = value
    return merged
