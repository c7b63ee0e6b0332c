"""Decodes a burst, the sends of one producer to one topic in one socket read, into columns.

A client with many threads writes its SEND_MESSAGE_V2 frames back to back. Those of one producer and
topic have one *header template*: they differ only in opaque, queue id (e), born time (g),
properties (i), signature and body. So the other fields need to be decoded and checked only once.

Frames are compared with the template's pattern (`wire/templates/pattern.py`). One that spells
the same fields in another way does not fit, and goes to the general decoder.
"""

from collections.abc import Sequence
from itertools import chain
from struct import Struct
from typing import Any, Final, NamedTuple, final

from broker_trio.native import compiled
from broker_trio.wire.access.signing import SIGNATURE, signed_names
from broker_trio.wire.frames.binary_header import text_of
from broker_trio.wire.frames.command import Command
from broker_trio.wire.templates.pattern import HEAD_BYTES, OPAQUE, Pattern, decoded, pattern_of
from broker_trio.wire.templates.values import MISFITS, READERS

HEADER_MAX: Final = 4_096
BURST_MAX: Final = 256  # frames read at once
FRAME_MAX: Final = 20 << 10  # of one message; for larger ones the extra copy does not pay
PROPERTIES_COLUMN: Final = 3
SIGNATURE_COLUMN: Final = 4
VARYING: Final = {1: "e", 2: "g", PROPERTIES_COLUMN: "i", SIGNATURE_COLUMN: SIGNATURE}
"""The fields that differ between sends, by their column. Column 0 is the opaque."""
NUMBERS: Final = ("e", "g")
_HEAD: Final = Struct(">II")


@final
class SendTemplate:
    """What sends have in common with `command`, the one that the template was made from."""

    __slots__ = ("_first", "_placeholders", "command", "pattern", "signed")

    def __init__(self, command: Command, pattern: Pattern) -> None:
        self.command = command
        self.pattern = pattern
        parts: Any = pattern
        readers = map(READERS[command.serialize].__getitem__, parts[3::3])
        self._first = parts[1]
        self._placeholders = list(zip(parts[2::3], readers, parts[4::3], strict=True))
        texts = {name: text_of(value).replace("%", "%%") for name, value in command.ext.items()}
        texts |= {"e": "%d", "g": "%d", "i": "%b"}
        signed = "".join(texts[name] for name in signed_names(command))
        self.signed = signed.encode(errors="surrogatepass")  # `% values` gives the signed fields

    def read(self, header: bytes) -> list[Any] | None:
        """The values of a header by their columns, and a spare slot; None unless it fits."""
        if not header.startswith(self._first):
            return None
        row = [0, 0, 0, b"", b"", b""]
        at = len(self._first)
        try:
            for column, read, constant in self._placeholders:
                row[column], at = read(header, at)
                if not header.startswith(constant, at):
                    return None
                at += len(constant)
        except MISFITS:
            return None
        opaque: Any = row[OPAQUE]
        return row if at == len(header) and opaque < 1 << 31 else None


class BurstFrames(NamedTuple):
    """The frames of a burst as one column for each field, in the order of arrival."""

    template: SendTemplate
    size: int  # bytes of all of them
    opaques: Sequence[int]
    queue_ids: Sequence[int]
    born_timestamps_ms: Sequence[int]
    properties: Sequence[bytes]  # as sent
    signatures: Sequence[bytes]  # each is empty if the template has none
    bodies: Sequence[bytes]

    def signed_fields(self) -> list[bytes]:
        """The part of each header that its signature covers."""
        values = zip(self.queue_ids, self.born_timestamps_ms, self.properties, strict=True)
        return list(map(self.template.signed.__mod__, values))


def join_bursts(parts: Sequence[BurstFrames], size: int) -> BurstFrames:
    """Join bursts of one template, which span `size` bytes with whatever lies between them."""
    _templates, _sizes, *columns = zip(*parts, strict=True)
    joined = [tuple(chain.from_iterable(column)) for column in columns]
    return BurstFrames(parts[0].template, size, *joined)


def learn_template(data: bytes | bytearray, at: int) -> SendTemplate | None:
    """Make a template from the frame at `at`; None unless it is a send that wants a response."""
    frame = _frame_at(data, at)
    if frame is None:
        return None
    serialize, header, _body = frame
    command = decoded(serialize, header)
    if command is None:
        return None
    ext = command.ext
    has_values = all(text_of(ext.get(name, "")).isdecimal() for name in NUMBERS) and ext.get("i")
    if command.flag or command.remark is not None or not has_values:
        return None
    names = {column: name for column, name in VARYING.items() if name in ext}
    pattern = pattern_of(header, command, names, NUMBERS)
    if pattern is None:
        return None
    template = SendTemplate(command, pattern)
    row = template.read(header)
    if row is None:
        return None
    has_texts = type(row[PROPERTIES_COLUMN]) is bytes and type(row[SIGNATURE_COLUMN]) is bytes
    return template if has_texts else None


@compiled(BurstFrames, BURST_MAX, HEADER_MAX)
def read_burst(
    size_max: int, templates: list[SendTemplate], data: bytes | bytearray, at: int
) -> BurstFrames | None:
    """The frames from `at` on that have a body, at most `size_max` bytes each, and one template."""
    for template in templates:
        rows: list[list[Any]] = []
        end = at
        while len(rows) < BURST_MAX and (frame := _frame_at(data, end)):
            serialize, header, body = frame
            size = HEAD_BYTES + len(header) + len(body)
            if serialize != template.pattern[0] or size > size_max or not body:
                break
            if (row := template.read(header)) is None:
                break
            row[-1] = body
            rows.append(row)
            end += size
        if rows:
            return BurstFrames(template, end - at, *zip(*rows, strict=True))
    return None


def _frame_at(data: bytes | bytearray, at: int) -> tuple[int, bytes, bytes] | None:
    """The serialisation, the header and the body of a whole frame that is not too large."""
    if len(data) < at + HEAD_BYTES:
        return None
    total, word = _HEAD.unpack_from(data, at)
    middle = at + HEAD_BYTES + (word & 0xFFFFFF)
    end = at + 4 + total
    if word & 0xFFFFFF > HEADER_MAX or total > FRAME_MAX or not middle <= end <= len(data):
        return None
    return word >> 24, bytes(data[at + HEAD_BYTES : middle]), bytes(data[middle:end])
