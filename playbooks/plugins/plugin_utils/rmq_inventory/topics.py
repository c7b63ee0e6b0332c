"""Reads the inventory's topics and consumer groups, and finds their mistakes.

The variables `topics` and `groups_of_consumers` are lists of entries, such as `{name: orders,
queues: 8}`. topics.yml applies `normalized_entries` to the cluster, and preflight.yml reports
`topic_problems` before that. An entry may also spell a key as the option of `broker-trio topic` or
`group` does, such as `read-queues` for `queues`. That is an *alias*.
"""

import difflib
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from jinja2.exceptions import UndefinedError

from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.times import read_expiration
from broker_trio.model.parse.words import read_boolean
from broker_trio.model.settings.attribute_values import Kind
from broker_trio.model.settings.declared import read_declared
from broker_trio.model.settings.placement import read_retention

from .variables import Variables, read_trees


class Alias(NamedTuple):
    """The key that an option of the command line stands for, and how to convert its value."""

    key: str
    convert: Callable[[Any], Any] = lambda value: value


def _negate(value: object) -> bool:
    return not read_boolean(value)


COMMON = ("name", "state", "even_with_messages", "attributes")
KINDS: dict[str, Kind] = {"topics": "topic", "groups_of_consumers": "group"}
# The keys that an entry may have, by variable. Those with `lite` are for RocketMQ's lite topics.
KEYS = {
    "topics": (
        *COMMON,
        "queues",
        "write_queues",
        "perm",
        "retention",
        "lite",
        "lite_expiration_minutes",
        "max_unread",
    ),
    "groups_of_consumers": (
        *COMMON,
        "retries",
        "ordered",
        "enabled",
        "filter_wait",
        "lite_parent",
        "lite_mode",
    ),
}
ALIASES = {
    "topics": {
        "read_queues": Alias("queues"),
        "lite_expiration": Alias("lite_expiration_minutes", lambda v: read_expiration(str(v))),
    },
    "groups_of_consumers": {
        "enable": Alias("enabled", read_boolean),
        "disable": Alias("enabled", _negate),
        "unordered": Alias("ordered", _negate),
    },
}
DURATIONS = {"lite_expiration_minutes": Quantity.MINUTES, "filter_wait": Quantity.SECONDS}


def normalized_entries(value: Any, variable: str) -> list[dict[str, Any]]:
    """`topics` or `groups_of_consumers`, with one spelling for each key. Raises `ValueError`."""
    return [_read_entry(entry, variable) for entry in _list_entries(value, variable)]


def topic_problems(variables: Variables) -> list[str]:
    """Return the first mistake of each topic and of each consumer group."""
    problems = []
    for variable in KEYS:
        try:
            for entry in _list_entries(variables.get(variable), variable):
                try:
                    _read_entry(entry, variable)
                except ValueError as error:
                    problems.append(str(error))
        except UndefinedError as error:
            problems.append(f"{variable}: {error}")
        except ValueError as error:
            problems.append(str(error))
    return problems


def _list_entries(value: Any, variable: str) -> list[dict[str, Any]]:
    try:
        return read_trees(value or [])
    except ValueError as error:
        raise ValueError(f"{variable}: {error}") from None


def _read_entry(entry: Mapping[str, Any], variable: str) -> dict[str, Any]:
    """Normalize one entry's keys and values. Raises `ValueError`, which names the entry."""
    if "name" not in entry:
        raise ValueError(f"{variable}: {entry!r} has no name; add one, such as name: orders")
    try:
        return _read_attributes(_read_keys(entry, variable), KINDS[variable])
    except ValueError as error:
        raise ValueError(f"{variable}: {entry['name']}: {error}") from None


def _read_keys(entry: Mapping[str, Any], variable: str) -> dict[str, Any]:
    normalized: dict[str, Any] = {}
    spellings: dict[str, str] = {}
    for written, value in entry.items():
        underscored = str(written).replace("-", "_")
        key, convert = ALIASES[variable].get(underscored, Alias(underscored))
        if key not in KEYS[variable]:
            raise ValueError(_describe_unknown_key(str(written), variable))
        try:
            converted = _read_value(key, convert(value))
        except ValueError as error:
            raise ValueError(f"{written}: {error}") from None
        # Two spellings may disagree, as in `queues: 8, read-queues: 4`.
        first = spellings.setdefault(key, f"{written}: {value}")
        if normalized.setdefault(key, converted) != converted:
            raise ValueError(f"{written}: {value} contradicts {first}; delete one")
    return normalized


def _describe_unknown_key(key: str, variable: str) -> str:
    known = KEYS[variable]
    if near := difflib.get_close_matches(key.lower(), [*known, *ALIASES[variable]], 1):
        return f"unknown key {key}, is it {near[0]}?"
    return f"unknown key {key}; make it a comment, or write one of {', '.join(known)}"


def _read_value(key: str, value: Any) -> Any:
    """Convert a duration to the number that its module takes. Raises `ValueError`."""
    if key in DURATIONS:
        return DURATIONS[key].read_whole(value)
    if key == "retention":  # It is only checked here, and returned as written.
        read_retention(value)
    return value


def _read_attributes(entry: dict[str, Any], kind: Kind) -> dict[str, Any]:
    """Have the package read an entry's `attributes`. No file of the playbooks knows any of them."""
    attributes = entry.get("attributes")
    if not attributes:
        return {key: value for key, value in entry.items() if key != "attributes"}
    if not isinstance(attributes, Mapping):
        raise ValueError(  # noqa: TRY004 - a wrong value, whatever its type
            f"attributes: {attributes!r} is not a dictionary; write a line NAME: VALUE for each "
            "below it"
        )
    return read_declared(kind, entry)
