"""Splits a response header into constant bytes and placeholders, for response_templates.py.

    bytes │ opaque │ bytes │ message id │ bytes │ queue offset │ bytes

A *header placeholder* is a value together with its length or its quotes, so it may have another
size in each header. The general encoder writes a header with a marker for each value, and the
pattern is what lies between the markers. A *placeholder's column* is the index of its value: 0 for
the opaque, and from 1 on for the fields that vary.
"""

from collections.abc import Callable, Sequence
from struct import Struct
from typing import Final

import msgspec

from broker_trio.wire import cbor
from broker_trio.wire.frames.command import RESPONSE, Command, Ext, Serialize
from broker_trio.wire.frames.serialize import encode_head

HEAD_BYTES: Final = 8  # of a frame: its length, the serialisation and the length of the header
FIELDS_SIZE: Final = -1  # the column of the size of a ROCKETMQ header's fields
FIELDS_SIZE_AT: Final = 17
OPAQUE_MARKER: Final = 0x7EFDFCFB

Pattern = tuple[int | bytes, ...]
"""The serialisation, constant bytes, and for each placeholder its column and constant bytes."""

_pack_int: Final = Struct(">i").pack


def _write_binary_text(text: str) -> bytes:
    data = text.encode()
    return _pack_int(len(data)) + data


WRITERS: Final[dict[int, tuple[Callable[[int], bytes], Callable[[str], bytes]]]] = {
    Serialize.JSON: (msgspec.json.encode, msgspec.json.encode),
    Serialize.ROCKETMQ: (_pack_int, _write_binary_text),
    Serialize.CBOR: (cbor.dumps, cbor.dumps),
}
"""The functions that write a number and a text."""


def pattern_of(serialize: Serialize, sample: Ext, names: Sequence[str]) -> Pattern:
    """Return the pattern of successful responses, in which `names` are the columns from 1 on."""
    write_number, write_text = WRITERS[serialize]
    texts = {name: f"\x01{name}\x02" for name in names}
    marked = Command(0, OPAQUE_MARKER, RESPONSE, {**sample, **texts}, serialize=serialize)
    header = encode_head(marked, 0)[HEAD_BYTES:]
    markers = [write_number(OPAQUE_MARKER), *map(write_text, texts.values())]
    placeholders = [
        (header.rindex(marker), len(marker), column) for column, marker in enumerate(markers)
    ]
    if serialize is Serialize.ROCKETMQ:
        placeholders.append((FIELDS_SIZE_AT, 4, FIELDS_SIZE))
    pattern: list[int | bytes] = [int(serialize)]
    at = 0
    for begin, size, column in sorted(placeholders):
        pattern += [header[at:begin], column]
        at = begin + size
    return (*pattern, header[at:])
