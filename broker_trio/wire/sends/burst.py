"""Decodes a burst, the sends of one producer to one topic in one socket read, into columns.

A client with many threads writes its SEND_MESSAGE_V2 frames back to back. Those of one producer and
topic have one *form*: they differ only in opaque, queue id (e), born time (g), properties (i),
signature and body, each of which may have any size.

The reference decodes each frame and compares it with the form. The C function compares the bytes
with the form's pattern (`pattern.py`). So it also ends a burst before a frame that spells the same
fields in another way, which is then handled singly.
"""

import re
from collections.abc import Sequence
from struct import Struct
from typing import Final, NamedTuple, final

import msgspec

from broker_trio.model.codes import RequestCode
from broker_trio.native import compiled
from broker_trio.wire.access.signing import SIGNATURE, signed_names
from broker_trio.wire.frames.binary_header import text_of
from broker_trio.wire.frames.command import Command
from broker_trio.wire.sends.pattern import Pattern, decoded, pattern_of

HEAD_BYTES: Final = 8  # frame length, serialisation and header length
BURST_MAX: Final = 256  # frames cut at once
HEADER_MAX: Final = 4_096
BODY_MAX: Final = 16_384  # of one message; for larger ones the extra copy does not pay
FRAME_MAX: Final = HEAD_BYTES + HEADER_MAX + BODY_MAX
_HEAD: Final = Struct(">II")
_NUMBER: Final = re.compile(r"0|[1-9][0-9]{0,17}")  # so many digits never overflow 64 bits
_NUMBERS: Final = ("e", "g")

Row = tuple[int, int, int, bytes, bytes, bytes]
"""Opaque, queue id, born time, properties, signature and body of one frame."""


@final
class SendForm:
    """What the frames of a burst have in common with `command`, the frame that it was made from."""

    __slots__ = ("_blank", "_signed", "command", "pattern")

    def __init__(self, command: Command, pattern: Pattern) -> None:
        self.command, self.pattern, self._blank = command, pattern, _blank(command)
        texts = {name: text_of(value).replace("%", "%%") for name, value in command.ext.items()}
        texts |= {"e": "%d", "g": "%d", "i": "%b"}
        signed = "".join(texts[name] for name in signed_names(command))
        self._signed = signed.encode(errors="surrogatepass")

    def fits(self, command: Command) -> bool:
        return _blank(command) == self._blank

    def signed_fields(self, cut: "Cut") -> list[bytes]:
        """For each frame, the part of its header that its signature covers."""
        holes = zip(cut.queue_ids, cut.born_timestamps_ms, cut.properties, strict=True)
        return list(map(self._signed.__mod__, holes))


class Cut(NamedTuple):
    """The frames of a burst as one column for each field, in the order of arrival."""

    form: SendForm
    size: int  # bytes of all of them
    opaques: Sequence[int]
    queue_ids: Sequence[int]
    born_timestamps_ms: Sequence[int]
    properties: Sequence[bytes]  # as sent
    signatures: Sequence[bytes]  # each is empty if the form has none
    bodies: Sequence[bytes]


@compiled(Cut, BURST_MAX, HEADER_MAX, BODY_MAX)
def cut_frames(forms: list[SendForm], data: bytes | bytearray, at: int) -> Cut | None:
    """The whole frames from `at` on that have the same one of these forms; None without any."""
    rows: list[Row] = []
    end = at
    while len(rows) < BURST_MAX and (frame := _frame_at(data, end)):
        command, row, size = frame
        fitting = [form for form in forms if form.fits(command)]
        if not fitting:
            break
        rows.append(row)
        forms, end = fitting[:1], end + size
    return Cut(forms[0], end - at, *zip(*rows, strict=True)) if rows else None


def form_of(data: bytes | bytearray, at: int) -> SendForm | None:
    """Make a form from the frame at `at`; None unless it is a single send that wants an answer."""
    if (frame := _frame_at(data, at)) is None:
        return None
    command = frame[0]
    if (
        command.code != RequestCode.SEND_MESSAGE_V2
        or command.flag
        or command.remark is not None
        or command.ext.get("m") not in {None, "false", False}
    ):
        return None
    header = bytes(data[at + HEAD_BYTES : at + frame[2] - len(frame[1][-1])])
    names = [*_NUMBERS, "i", *({SIGNATURE} & command.ext.keys())]
    pattern = pattern_of(header, command, names, _NUMBERS)
    return None if pattern is None else SendForm(command, pattern)


def _blank(command: Command) -> Command:
    """The command without the values that differ within a form."""
    ext = {**command.ext, "e": "", "g": "", "i": ""}
    if SIGNATURE in ext:
        ext[SIGNATURE] = ""
    return msgspec.structs.replace(command, opaque=0, ext=ext)


def _frame_at(data: bytes | bytearray, at: int) -> tuple[Command, Row, int] | None:
    """Header, varying values and size of a whole, valid frame that could be part of a burst."""
    if len(data) < at + HEAD_BYTES:
        return None
    total, word = _HEAD.unpack_from(data, at)
    middle, end = at + HEAD_BYTES + (word & 0xFFFFFF), at + 4 + total
    if word & 0xFFFFFF > HEADER_MAX or not 0 < end - middle <= BODY_MAX or end > len(data):
        return None
    command = decoded(word >> 24, bytes(data[at + HEAD_BYTES : middle]))
    if command is None:
        return None
    ext = command.ext
    queue_id, born = str(ext.get("e")), str(ext.get("g"))
    properties, signature = ext.get("i"), ext.get(SIGNATURE, "")
    if not (
        _NUMBER.fullmatch(queue_id)
        and _NUMBER.fullmatch(born)
        and isinstance(properties, str)
        and isinstance(signature, str)
    ):
        return None
    try:
        texts = properties.encode(), signature.encode()
    except UnicodeEncodeError:  # JSON can spell half a surrogate pair
        return None
    row = (command.opaque, int(queue_id), int(born), *texts, bytes(data[middle:end]))
    return command, row, end - at
