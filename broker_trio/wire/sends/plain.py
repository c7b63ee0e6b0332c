"""Recognises *plain* properties, which are stored as they came, with the broker's own added.

    name 0x01 value 0x02 name 0x01 value 0x02 …      (the last 0x02 may be missing)

Plain properties are well-formed, have an alphanumeric UNIQ_KEY, and no name that the broker must
act on (`noticed`). Such sends take the fast path, on which properties are not parsed into a dict.
The rule is the same for a single send, a batch (one request with many messages) and a burst.

`@compiled` replaces a function with its C version, if the optional C module is built.
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.message import PROPERTIES_SIZE_MAX
from broker_trio.native import compiled
from broker_trio.wire.records.batch import ITEMS_MAX, decode_batch
from broker_trio.wire.records.properties import find_property, tags_code_of


class PlainProperties(NamedTuple):
    """The stored properties, tags codes and unique keys of some messages, as parallel lists."""

    stored: Sequence[bytes]
    tags_codes: Sequence[int]
    uniq_keys: Sequence[bytes]


@lru_cache(4)
def _pairs(noticed: tuple[bytes, ...]) -> re.Pattern[bytes]:
    beginnings = b"|".join(map(re.escape, noticed))
    return re.compile(b"(?:(?!%b)[^\x01\x02]++\x01[^\x01\x02]++\x02)++" % beginnings)


@compiled(PlainProperties, tags_code_of, PROPERTIES_SIZE_MAX)
def plain_properties(
    raws: Sequence[bytes], noticed: tuple[bytes, ...], added: bytes
) -> PlainProperties | None:
    """Return each message's properties with `added` appended, ready to be stored.

    Returns None unless all are plain and fit a record. No pair may begin with one of `noticed`.
    """
    stored = []
    tags_codes = []
    uniq_keys = []
    are_plain = _pairs(noticed).fullmatch
    for raw in raws:
        closed = raw if raw.endswith(b"\x02") else raw + b"\x02"
        if len(closed) + len(added) > PROPERTIES_SIZE_MAX or not are_plain(closed):
            return None
        key = find_property(closed, b"UNIQ_KEY")
        tags = find_property(closed, b"TAGS")
        if key is None or not key.isalnum():
            return None
        stored.append(closed + added)
        tags_codes.append(0 if tags is None else tags_code_of(tags))
        uniq_keys.append(key)
    return PlainProperties(stored, tags_codes, uniq_keys)


@compiled(ITEMS_MAX, PROPERTIES_SIZE_MAX)
def is_plain_batch(body: bytes, noticed: tuple[bytes, ...], added: bytes) -> bool:
    """Whether this is a valid batch that has items, and whose properties are all plain."""
    try:
        raws = [item.properties for item in decode_batch(body)]
    except RemoteProtocolError:
        return False
    return bool(raws) and plain_properties(raws, noticed, added) is not None
