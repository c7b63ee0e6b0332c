"""Writes the head of a successful response by filling its values into the pattern of a sample."""

from collections.abc import Callable, Sequence
from operator import itemgetter
from struct import Struct
from typing import Any, Final, NamedTuple

from broker_trio.native import compiled
from broker_trio.wire.forms.pattern import FIELDS_SIZE_AT, HEAD_BYTES, Pattern, decoded, pattern_of
from broker_trio.wire.forms.values import WRITERS
from broker_trio.wire.frames.command import RESPONSE, Command, Ext, Serialize
from broker_trio.wire.frames.serialize import encode_head

_HEAD: Final = Struct(">iI")


class ResponseForm(NamedTuple):
    """What responses have in common: all fields but the values of some."""

    pattern: Pattern
    serialize: Serialize
    template: bytes  # the pattern, for the operator %
    in_order: Callable[[list[bytes]], tuple[bytes, ...]]  # sorts columns as the holes come


def response_form(serialize: Serialize, sample: Ext, names: Sequence[str]) -> ResponseForm:
    """The form of responses with these fields, made from one that the general encoder wrote."""
    header = encode_head(Command(0, 1, RESPONSE, sample, serialize=serialize), 0)[HEAD_BYTES:]
    command = decoded(serialize, header)
    pattern: Any = command and pattern_of(header, command, dict(enumerate(names, 1)), ())
    assert pattern, "our own answer has no pattern"
    template = b"%b".join([constant.replace(b"%", b"%%") for constant in pattern[1::3]])
    return ResponseForm(pattern, serialize, template, itemgetter(*pattern[2::3]))


@compiled(falls_back=True)
def fill_head(
    form: ResponseForm, opaque: int, values: tuple[int | str, ...], body_size: int
) -> bytes:
    """The frame up to its body. Values are written as text, and none may be empty."""
    _, serialize, template, in_order = form
    write_number, write_text = WRITERS[serialize]
    header = template % in_order([write_number(opaque), *map(write_text, map(str, values)), b""])
    if serialize is Serialize.ROCKETMQ:  # the hole that was left empty
        before, fields = header[:FIELDS_SIZE_AT], header[FIELDS_SIZE_AT:]
        header = before + write_number(len(fields)) + fields
    return _HEAD.pack(4 + len(header) + body_size, serialize << 24 | len(header)) + header
