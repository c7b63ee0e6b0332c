"""Encodes the header of a successful response quickly, by filling its values into a template.

The general encoder writes a sample response once. Its *pattern* is that header with a placeholder
for the opaque (the request's id) and for each field that varies. Filling in the placeholders is
faster than encoding each header.

`@compiled` replaces a function with its C version, if the optional C module is built.
"""

from collections.abc import Callable, Sequence
from operator import itemgetter
from struct import Struct
from typing import Any, Final, NamedTuple

from broker_trio.native import compiled
from broker_trio.wire.frames.command import Ext, Serialize
from broker_trio.wire.header_pattern import FIELDS_SIZE_AT, WRITERS, Pattern, pattern_of

_HEAD: Final = Struct(">iI")


class ResponseTemplate(NamedTuple):
    """A pre-encoded response header, with placeholders for the values that vary."""

    pattern: Pattern
    serialize: Serialize
    format_string: bytes  # the pattern, for the operator %
    in_order: Callable[[list[bytes]], tuple[bytes, ...]]  # sorts values into placeholder order


def response_template(serialize: Serialize, sample: Ext, names: Sequence[str]) -> ResponseTemplate:
    """The template of responses with these fields, of which `names` vary."""
    pattern: Any = pattern_of(serialize, sample, names)
    format_string = b"%b".join([constant.replace(b"%", b"%%") for constant in pattern[1::2]])
    return ResponseTemplate(pattern, serialize, format_string, itemgetter(*pattern[2::2]))


@compiled(falls_back=True)
def fill_head(
    template: ResponseTemplate, opaque: int, values: tuple[int | str, ...], body_size: int
) -> bytes:
    """The frame up to its body. Values are written as text, and none may be empty."""
    _, serialize, format_string, in_order = template
    write_number, write_text = WRITERS[serialize]
    header = format_string % in_order(
        [write_number(opaque), *map(write_text, map(str, values)), b""]
    )
    if serialize is Serialize.ROCKETMQ:  # the placeholder that was left empty
        before = header[:FIELDS_SIZE_AT]
        fields = header[FIELDS_SIZE_AT:]
        header = before + write_number(len(fields)) + fields
    return _HEAD.pack(4 + len(header) + body_size, serialize << 24 | len(header)) + header
