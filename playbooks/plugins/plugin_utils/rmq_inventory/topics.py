"""Reads the inventory's topics and consumer groups, and finds the keys that have no effect.

An unknown key is only a warning, because inventories carry notes such as `owner` there.

The variables `topics` and `groups_of_consumers` are lists of entries, such as `{name: orders,
queues: 8}`. topics.yml applies `normalized_entries` to the cluster, and preflight.yml and the
summary of site.yml print `topic_warnings`. An entry may also spell a key as the option of
`broker-trio topic` or `group` does, such as `read-queues` for `queues`. That is an *alias*.
"""

import difflib
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from jinja2.exceptions import UndefinedError

from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.times import describe_ambiguity, read_expiration, refuse_ambiguity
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


class ReadEntry(NamedTuple):
    """An entry with one spelling for each key, and a line for each key that was left out."""

    normalized: dict[str, Any]
    warnings: list[str]


def normalized_entries(value: Any, variable: str) -> list[dict[str, Any]]:
    """`topics` or `groups_of_consumers`, with one spelling for each key. Raises `ValueError`."""
    return [entry.normalized for entry in _read_entries(value, variable)]


def _read_entries(value: Any, variable: str) -> list[ReadEntry]:
    try:
        return [_read_entry(entry, variable) for entry in read_trees(value or [])]
    except ValueError as error:
        raise ValueError(f"{variable}: {error}") from None


def _read_entry(entry: Mapping[str, Any], variable: str) -> ReadEntry:
    """Normalize one entry's keys.

    Releases before 0.10 ignored aliases, so an alias that is invalid or contradicts its key only
    causes a warning.
    """
    if "name" not in entry:
        raise ValueError(f"{entry!r} has no name; add one, such as name: orders")
    normalized = {key: value for key, value in entry.items() if key in KEYS[variable]}
    warnings = []
    for written, value in entry.items():
        underscored = str(written).replace("-", "_")
        key, convert = ALIASES[variable].get(underscored, Alias(underscored))
        ignored = f"{variable}: {written} of {entry['name']!r} is ignored"
        try:
            converted = convert(value)
        except ValueError as error:
            warnings.append(f"{ignored}: {error}")
            continue
        if underscored in ("lite_expiration", "retention") and (
            warning := describe_ambiguity(value)
        ):
            warnings.append(f"{variable}: {written} of {entry['name']!r}: {warning}")
        # Two spellings disagree, as in `queues: 8, read-queues: 4`. The proper key wins.
        if normalized.setdefault(key, converted) != converted:
            warnings.append(f"{ignored}: it contradicts {key}: {normalized[key]}; delete one")
    if "lite_expiration_minutes" in normalized:
        # An unreadable value stays as it is. The module rmq_topic then fails for this topic alone.
        with suppress(ValueError):
            minutes = normalized["lite_expiration_minutes"]
            refuse_ambiguity(minutes)
            normalized["lite_expiration_minutes"] = Quantity.MINUTES.read_whole(minutes)
    if "filter_wait" in normalized:
        with suppress(ValueError):  # The module rmq_group then fails for this group alone.
            refuse_ambiguity(normalized["filter_wait"])
            normalized["filter_wait"] = Quantity.SECONDS.read_whole(normalized["filter_wait"])
    if "retention" in normalized:
        try:
            read_retention(normalized["retention"])
        except ValueError as error:
            # Only a warning: before 0.11 the key had no meaning, so it may hold an operator's note.
            del normalized["retention"]
            warnings.append(f"{variable}: retention of {entry['name']!r} is ignored: {error}")
    return _read_attributes(normalized, warnings, variable)


def _read_attributes(entry: dict[str, Any], warnings: list[str], variable: str) -> ReadEntry:
    """Have the package read an entry's `attributes`. No file of the playbooks knows any of them."""
    keys = {key: value for key, value in entry.items() if key != "attributes"}
    attributes = entry.get("attributes")
    if not attributes:
        return ReadEntry(keys, warnings)
    if not isinstance(attributes, Mapping):
        # Only a warning: before 0.13 the key had no meaning, so it may hold an operator's note.
        warning = (
            f"{variable}: attributes of {entry['name']!r} is ignored: {attributes!r} is not a "
            "dictionary; write a line NAME: VALUE for each below it"
        )
        return ReadEntry(keys, [*warnings, warning])
    declared, reasons = read_declared(KINDS[variable], entry)
    ignored = [
        f"{variable}: an attribute of {entry['name']!r} is ignored: {why}" for why in reasons
    ]
    return ReadEntry(declared, warnings + ignored)


def unknown_key_warnings(value: Any, variable: str) -> list[str]:
    """A line for each key that is ignored, with the nearest one. Raises `ValueError`."""
    known = KEYS[variable]
    warnings = []
    for entry, left_out in _read_entries(value, variable):
        warnings += left_out
        for key in sorted(entry.keys() - set(known)):
            near = difflib.get_close_matches(key.lower(), [*known, *ALIASES[variable]], 1)
            hint = f", is it {near[0]}?" if near else f"; the keys are {', '.join(known)}"
            warnings.append(f"{variable}: unknown key {key} of {entry['name']!r} is ignored{hint}")
    return warnings


def topic_warnings(variables: Variables) -> Iterator[str]:
    """Yield warnings of unknown keys and unreadable entries.

    They are not errors, because a mistake in a topic must not prevent a restart or a repair.
    """
    for variable in KEYS:
        try:
            yield from unknown_key_warnings(variables.get(variable), variable)
        except UndefinedError as error:
            yield f"{variable}: {error}"
        except ValueError as error:
            yield str(error)
