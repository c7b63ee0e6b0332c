"""Converts a setting's value, as people write it, to the type of its field.

    nameservers = "a;b:9876"        ("a:9876", "b:9876")    a field marked with `Address`
    retention_hours = "2 days"      48                      a field of type `Hours` (units.py)
    message_size_max = "4 MiB"      4194304
    flush_disk_type = "sync_flush"  "SYNC_FLUSH"            fixed words in any letter case
    trace_on = "yes"                True
    delete_when_hours = 4           (4,)                    one value instead of a list
    topic_bytes_per_s = "1 MiB"     {"*": 1048576}          one value instead of a table

No setting is a secret (keys have their own files), so error texts repeat the value.
"""

import typing
from typing import Annotated, NamedTuple

import msgspec

from broker_trio.model.addresses import NAMESERVER_PORT
from broker_trio.model.parse.addresses import (
    join_address,
    read_address,
    read_each_address,
    split_address,
)
from broker_trio.model.parse.numbers import find_number
from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.words import read_boolean
from broker_trio.model.settings.entries import list_entries, read_table
from broker_trio.model.settings.units import find_quantity


class Address(NamedTuple):
    """Marks a field or a list's entries as addresses, `host:port`; a field may be empty."""

    default_port: int | None = None
    is_listener: bool = False  # allows port 0, which takes a free port


PeerAddress = Annotated[str, Address()]
ListenAddress = Annotated[str, Address(is_listener=True)]
NameserverAddresses = Annotated[tuple[str, ...], Address(default_port=NAMESERVER_PORT)]
BrokerAddresses = Annotated[tuple[str, ...], Address()]


def read_setting(kind: object, value: object) -> object:
    """Convert a value for a field of type `kind`. Raises `ValueError` with the reason."""
    # An annotated type is either a number with a unit (`Quantity`), or has an `Address` marker.
    if typing.get_origin(kind) is Annotated:
        plain, marker = typing.get_args(kind)[:2]
        if not isinstance(marker, Quantity):
            return _read_address(marker, is_list=typing.get_origin(plain) is tuple, value=value)
        return marker.read_whole(value) if plain is int else float(marker.read(value))
    if typing.get_origin(kind) is tuple:
        entry = typing.get_args(kind)[0]
        return tuple(read_setting(entry, each) for each in list_entries(value))
    if typing.get_origin(kind) is dict and find_quantity(kind):  # a table of numbers with a unit
        entry = typing.get_args(kind)[1]
        return {key: read_setting(entry, each) for key, each in read_table(value).items()}
    if typing.get_origin(kind) is typing.Literal:
        return _read_word(typing.get_args(kind), value)
    if kind is bool:
        return read_boolean(value)
    plain = value.strip() if isinstance(value, str) else value
    if isinstance(plain, str) and kind in (int, float):
        plain = _read_number(plain)
    try:
        return msgspec.convert(plain, kind, strict=False)
    except msgspec.ValidationError as error:
        raise ValueError(f"{value!r}: {error}") from error


def _read_address(marker: Address, *, is_list: bool, value: object) -> object:
    if is_list:
        return tuple(read_each_address(map(str, list_entries(value)), marker.default_port))
    text = str(value).strip()
    if not text:
        return ""
    if marker.is_listener:
        return join_address(*split_address(text, marker.default_port))
    return read_address(text, marker.default_port)


def _read_word(allowed: tuple[object, ...], value: object) -> object:
    for word in allowed:
        if str(value).strip().lower().replace("-", "_") == str(word).lower():
            return word
    raise ValueError(f"{value!r}: allowed: {', '.join(map(str, allowed))}")


def _read_number(text: str) -> float:
    """Read a count, as an int if it has no fraction, because int fields refuse floats."""
    number = find_number(text)
    if number is None:
        raise ValueError(f"{text!r} is not a number; write digits, such as 48")
    return int(number) if float(number).is_integer() else number
