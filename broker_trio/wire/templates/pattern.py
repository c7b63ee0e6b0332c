"""Describes headers that differ only in some values, so that these need not be parsed whole.

    bytes │ opaque │ bytes │ queue id │ bytes │ born time │ bytes │ properties │ bytes

A pattern is made from one valid header. A *placeholder* is a value together with its length or
its quotes, so it may have another size in each header. Whatever has the same bytes between the
placeholders, and a well-formed value in each, is valid too and differs only in these values.
"""

from collections.abc import Collection, Iterator, Mapping
from enum import IntEnum
from typing import Final, NamedTuple

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire import cbor
from broker_trio.wire.frames.binary_header import entry_ranges
from broker_trio.wire.frames.command import Command, ExtValue, Serialize
from broker_trio.wire.frames.serialize import decode_header

HEAD_BYTES: Final = 8  # of a frame: its length, the serialisation and the length of the header
OCCURRENCES_MAX: Final = 64  # occurrences of a value in a header that are tried as its placeholder
OPAQUE: Final = 0  # its column
UNREAD: Final = -1  # the column of a value that a later entry replaces
OPAQUE_AT = 5  # in a ROCKETMQ header without a remark
FIELDS_SIZE_AT = 17

Pattern = tuple[int | bytes, ...]
"""The serialisation, constant bytes, and for each placeholder its column, its kind and
constant bytes.
"""


class PlaceholderKind(IntEnum):
    """What a placeholder holds.

    DIGITS is a number as text; FIELDS_SIZE counts the rest of the header.
    """

    TEXT, DIGITS, NUMBER, FIELDS_SIZE = range(4)


class Placeholder(NamedTuple):
    begin: int
    end: int
    column: int
    kind: PlaceholderKind


def pattern_of(
    header: bytes, command: Command, names: Mapping[int, str], numbers: Collection[str]
) -> Pattern | None:
    """The pattern of a header without a remark; None if one of its values cannot be located.

    Its placeholders are the opaque and the fields `names`, by their columns. `numbers` are whole
    numbers.
    """
    is_binary = command.serialize is Serialize.ROCKETMQ
    placeholders = sorted(
        (_entry_placeholders if is_binary else _probe_placeholders)(header, command, names, numbers)
    )
    if {placeholder.column for placeholder in placeholders} - {UNREAD} != {OPAQUE, *names}:
        return None
    pattern: list[int | bytes] = [int(command.serialize)]
    at = 0
    for placeholder in placeholders:
        pattern += header[at : placeholder.begin], placeholder.column, int(placeholder.kind)
        at = placeholder.end
    return (*pattern, header[at:])


def _entry_placeholders(
    header: bytes, _command: Command, names: Mapping[int, str], numbers: Collection[str]
) -> Iterator[Placeholder]:
    """A Java client that signs writes every field twice. The last one that has a value counts."""
    yield Placeholder(OPAQUE_AT, OPAQUE_AT + 4, OPAQUE, PlaceholderKind.NUMBER)
    yield Placeholder(FIELDS_SIZE_AT, FIELDS_SIZE_AT + 4, UNREAD, PlaceholderKind.FIELDS_SIZE)
    entries = list(entry_ranges(header))
    for column, name in names.items():
        spans = [(begin, end) for one, begin, end in entries if one == name.encode()]
        kind = PlaceholderKind.DIGITS if name in numbers else PlaceholderKind.TEXT
        for count, (begin, end) in enumerate(reversed([p for p in spans if p[0] < p[1]])):
            yield Placeholder(begin - 4, end, UNREAD if count else column, kind)


def _probe_placeholders(
    header: bytes, command: Command, names: Mapping[int, str], numbers: Collection[str]
) -> Iterator[Placeholder]:
    """A placeholder is where a value of another size changes its field and nothing else."""
    replace = msgspec.structs.replace
    opaque = _pick_other_size(command.opaque)
    if span := _find_span(header, command.opaque, opaque, replace(command, opaque=opaque)):
        yield Placeholder(*span, OPAQUE, PlaceholderKind.NUMBER)
    for column, name in names.items():
        value = command.ext[name]
        other = _pick_other_size(value) if isinstance(value, int) else f"{value}{'1' * 30}"
        changed = replace(command, ext={**command.ext, name: other})
        kind = PlaceholderKind.DIGITS if name in numbers else PlaceholderKind.TEXT
        if span := _find_span(header, value, other, changed):
            yield Placeholder(
                *span, column, PlaceholderKind.NUMBER if isinstance(value, int) else kind
            )
        elif name in numbers and command.serialize is Serialize.JSON:
            other = _pick_other_size(int(value))
            changed.ext[name] = str(other)  # the decoder makes a text of a number without quotes
            if span := _find_span(header, int(value), other, changed):
                yield Placeholder(*span, column, PlaceholderKind.NUMBER)


def _pick_other_size(number: int) -> int:
    return 2**31 - 1 if number < 70_000 else 1


def _find_span(
    header: bytes, value: ExtValue, other: ExtValue, changed: Command
) -> tuple[int, int] | None:
    """Find the occurrence of `value` whose replacement by `other` makes the header `changed`."""
    encode = msgspec.json.encode if changed.serialize is Serialize.JSON else cbor.dumps
    old = encode(value)
    new = encode(other)
    at = -1
    for _ in range(OCCURRENCES_MAX):
        if (at := header.find(old, at + 1)) < 0:
            break
        if decoded(changed.serialize, header[:at] + new + header[at + len(old) :]) == changed:
            return at, at + len(old)
    return None


def decoded(serialize: int, header: bytes) -> Command | None:
    """The command of a header; None if the header is not valid."""
    try:
        return decode_header(serialize, header)
    except RemoteProtocolError:
        return None
