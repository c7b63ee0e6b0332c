"""Encodes and decodes the properties of a message, which are stored as one string of bytes.

    name 0x01 value 0x02  name 0x01 value 0x02  …      the last 0x02 may be missing

Readers skip pairs without a 0x01, with an empty name or with an empty value; of two pairs with the
same name the later wins; a second 0x01 in a pair belongs to the value. The writer always adds the
final 0x02 and leaves out pairs with an empty value, since readers skip them.

A stored string has at most 32767 bytes (`PROPERTIES_SIZE_MAX`); the send path checks that.

`@compiled` replaces a function with its C version, if the optional C module is built.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from broker_trio.model.errors import LocalProtocolError
from broker_trio.model.hashes import TAGS_CACHED_MAX, TAGS_KEPT_MAX, java_hash
from broker_trio.native import compiled

NAME_VALUE: Final = "\x01"
PAIR: Final = "\x02"


def parse_properties(raw: bytes | str) -> dict[str, str]:
    """Values by name, in the order of the string. Never fails; invalid UTF-8 is replaced."""
    text = raw if isinstance(raw, str) else str(raw, "utf-8", "replace")
    properties = {}
    for piece in text.split(PAIR):
        name, _, value = piece.partition(NAME_VALUE)
        if name and value:
            properties[name] = value
    return properties


def format_properties(properties: Mapping[str, str]) -> bytes:
    """The string of these properties.

    Raises LocalProtocolError for an empty name and for a separator in a name or value, which would
    change the neighbouring pairs.
    """
    pieces = []
    for name, value in properties.items():
        if not name or NAME_VALUE in name or PAIR in name or PAIR in value:
            raise LocalProtocolError(f"property {name!r} holds a separator or has no name")
        if value:
            pieces.append(f"{name}\x01{value}\x02")
    return "".join(pieces).encode("utf-8", "replace")


@compiled()
def find_property(raw: bytes, name: bytes) -> bytes | None:
    """The value that `parse_properties` would find under `name`, without parsing the others.

    The name counts only at the beginning of a pair, not inside a value or a longer name. The search
    goes backwards because the last pair wins.
    """
    needle = name + b"\x01"
    limit = len(raw)
    while True:
        start = raw.rfind(needle, 0, limit)
        if start < 0:
            return None
        if start == 0 or raw[start - 1] == 2:
            begin = start + len(needle)
            end = raw.find(b"\x02", begin)
            value = raw[begin:] if end < 0 else raw[begin:end]
            if value:
                return value
        limit = start + len(name)


def tags_code_of(tags: bytes) -> int:
    """Return Java's hash of TAGS, by which pulls filter. Invalid UTF-8 is replaced, as in Java."""
    return _kept_tags(tags) if len(tags) <= TAGS_KEPT_MAX else _hash_of(tags)


def _hash_of(tags: bytes) -> int:
    return java_hash(str(tags, "utf-8", "replace"))


_kept_tags: Final = lru_cache(TAGS_CACHED_MAX)(_hash_of)
