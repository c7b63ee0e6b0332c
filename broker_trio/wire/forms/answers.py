"""Writes the head of a successful answer by filling its values into the pattern of a sample."""

from collections.abc import Sequence
from typing import NamedTuple

from broker_trio.native import compiled
from broker_trio.wire.forms.pattern import HEAD_BYTES, Pattern, decoded, pattern_of
from broker_trio.wire.frames.command import RESPONSE, Command, Ext, Serialize
from broker_trio.wire.frames.serialize import encode_head


class AnswerForm(NamedTuple):
    """What answers have in common: all of `ext` but the values of `names`."""

    pattern: Pattern
    serialize: Serialize
    ext: Ext
    names: Sequence[str]


def answer_form(serialize: Serialize, sample: Ext, names: Sequence[str]) -> AnswerForm:
    """The form of answers with these fields, made from one that the general encoder wrote."""
    header = encode_head(Command(0, 1, RESPONSE, sample, serialize=serialize), 0)[HEAD_BYTES:]
    command = decoded(serialize, header)
    pattern = command and pattern_of(header, command, dict(enumerate(names, 1)), ())
    assert pattern, "our own answer has no pattern"
    return AnswerForm(pattern, serialize, sample, names)


@compiled(falls_back=True)
def fill_head(
    form: AnswerForm, opaque: int, values: tuple[int | str, ...], body_size: int
) -> bytes:
    """The frame up to its body. Numbers are written as text. The frame must not be too large."""
    ext = form.ext | dict(zip(form.names, map(str, values), strict=True))
    return encode_head(Command(0, opaque, RESPONSE, ext, serialize=form.serialize), body_size)
