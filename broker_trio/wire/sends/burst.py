"""Decodes a burst, the similar sends of one producer in one socket read, in one pass.

A client with many threads writes its SEND_MESSAGE_V2 frames back to back. Frames of one producer,
topic and size are equal except for five fields, the *holes* (here in a ROCKETMQ header):

    total word code lang version |opaque| flag … e |queueId| … g |bornTimestamp| … i …UNIQ_KEY |key|
    … j k m n |body|

A `SendForm` is a template with these holes, made from a frame that decoded without an error. Any
frame of the same length with the same bytes between the holes is valid too, so one Struct unpacks a
whole read (0.6 µs a frame instead of 5; 2-core x86, CPython 3.11).

One rule finds the holes in all three header serialisations: other bytes in a hole must change its
field and nothing else, which is tried when the form is made. A hole accepts only the bytes that the
serialisation writes for a key or a number of that width (`NumberWidth`). The signature of a signed
frame is one more hole. So is the first copy of a varying field that a header has twice.
"""

from collections.abc import Callable, Sequence
from enum import IntEnum
from functools import lru_cache, partial
from struct import Struct
from typing import Final, NamedTuple, final

import msgspec

from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.native import compiled
from broker_trio.wire.access.signing import SIGNATURE, signed_names
from broker_trio.wire.frames.binary_header import overridden, text_of
from broker_trio.wire.frames.command import Command, ExtValue, Serialize
from broker_trio.wire.frames.serialize import decode_header

HEAD_BYTES: Final = 8  # frame length, serialisation and header length: equal within a form
BURST_MAX: Final = 256  # frames cut at once
BODY_MAX: Final = 16_384  # of one message; for larger ones the extra copy does not pay
PLACES_MAX: Final = 64  # occurrences of a value in a header that are tried as its hole
NUMBERS_MAX: Final = 1_024  # decoded queue ids that one form caches
KEY_MAX: Final = 255  # characters; with a longer one the properties might not fit a record
KEY_NAME: Final = "UNIQ_KEY\x01"
_HEAD: Final = Struct(">iBBH")  # a header of 64 KiB has no form
_OTHER_BIT: Final = bytes(byte ^ 1 for byte in range(256))
_OTHER_DIGIT: Final = bytes.maketrans(b"0123456789", b"1211111111")
_OTHER_LETTER: Final = bytes(66 if byte == 65 else 65 for byte in range(256))
_WITHOUT_SIGNS: Final = bytes.maketrans(b"+/=", b"000")
_COLUMNS: Final = ("opaque", "e", "g", "key", "body", SIGNATURE, "unread")


class NumberWidth(NamedTuple):
    """The encoding of numbers of one width in a hole; their bytes lie from `low` to `high`.

    `other` translates any such number into a different one. The `samples` differ in every byte.
    """

    low: bytes
    high: bytes
    number: Callable[[bytes], int]
    other: bytes
    samples: tuple[int, int]
    is_text: bool = False

    def fits(self, column: Sequence[bytes]) -> bool:
        """Whether all values are numbers in the form that our encoder would write."""
        return (
            min(column) >= self.low
            and max(column) <= self.high
            and (not self.is_text or b"".join(column).isdigit())
        )


@lru_cache(32)
def _digits(width: int) -> NumberWidth:
    low = b"1" + b"0" * (width - 1) if width > 1 else b"0"
    samples = int("1" * width), int("2" + "0" * (width - 1))
    high = b"%d" % (2**31 - 1) if width == 10 else b"9" * width  # an opaque has 32 bits
    return NumberWidth(low, high, int, _OTHER_DIGIT, samples, is_text=True)


def _binary(low: bytes, high: bytes, *, signed: bool = False) -> NumberWidth:
    number = partial(int.from_bytes, byteorder="big", signed=signed)
    samples = (
        (1, 2) if high == b"\x17" else (number(b"\x31" * len(high)), number(b"\x42" * len(high)))
    )
    return NumberWidth(low, high, number, _OTHER_BIT, samples)


_ANY_INT: Final = _binary(b"\0" * 4, b"\xff" * 4, signed=True)
_CBOR: Final = (  # by the prefix before the hole; numbers up to 23 have none
    (b"", _binary(b"\0", b"\x17")),
    (b"\x18", _binary(b"\x18", b"\xff")),
    (b"\x19", _binary(b"\x01\0", b"\xff\xff")),
    (b"\x1a", _binary(b"\0\x01\0\0", b"\x7f\xff\xff\xff")),
    (b"\x1b", _binary(b"\0\0\0\x01\0\0\0\0", b"\x7f" + b"\xff" * 7)),
)
_DIGITS_MAX: Final = 18  # so many digits never overflow 64 bits


def _written(value: ExtValue, *, as_text: bool) -> tuple[bytes, bytes, NumberWidth] | None:
    """Encode a number as (prefix, bytes, encoding); None if the value is no such number."""
    if as_text:
        raw = str(value).encode()
        writing = _digits(len(raw)) if 0 < len(raw) <= _DIGITS_MAX else None
        return (b"", raw, writing) if writing is not None and writing.fits([raw]) else None
    if type(value) is not int or value < 0:
        return None
    for prefix, writing in _CBOR:
        width = len(writing.high)
        if value >> 8 * width == 0 and writing.fits([value.to_bytes(width, "big")]):
            return prefix, value.to_bytes(width, "big"), writing
    return None


class Cut(NamedTuple):
    """The frames of a burst as one column for each field, in the order of arrival."""

    size: int  # bytes of all of them
    opaques: Sequence[bytes]  # still encoded, since the replies need the same bytes
    queue_ids: Sequence[int]
    born_timestamps_ms: Sequence[int]
    uniq_keys: Sequence[bytes]
    bodies: Sequence[bytes]
    signatures: Sequence[bytes]  # empty if the frames have none


class HoleKind(IntEnum):
    """The bytes that a hole accepts."""

    ANY, LETTERS, BASE64, DIGITS, BINARY = range(5)


class Hole(NamedTuple):
    """A range in which the frames of a form differ. Only numbers have a `writing` (encoding)."""

    name: str
    begin: int
    end: int
    writing: NumberWidth | None

    def row(self) -> tuple[int, int, int, HoleKind, bytes, bytes]:
        """Describe it to the C module: column of `Cut`, range, kind, lowest and highest value."""
        place, writing = (_COLUMNS.index(self.name), self.begin, self.end), self.writing
        if writing is None:
            kinds = {"key": HoleKind.LETTERS, SIGNATURE: HoleKind.BASE64}
            return *place, kinds.get(self.name, HoleKind.ANY), b"", b""
        kind = HoleKind.DIGITS if writing.is_text else HoleKind.BINARY
        return *place, kind, writing.low, writing.high


@final
class SendForm:
    """A template made from `command`; `before` and `after` are the properties around UNIQ_KEY."""

    __slots__ = (
        "_born", "_columns", "_consts", "_cut", "_numbers", "_queue_id", "_signature", "_signed",
        "_size", "after", "before", "command", "opaque", "pattern",
    )  # fmt: skip

    def __init__(self, frame: bytes, command: Command, holes: dict[str, Hole]) -> None:
        """`holes`: opaque, e (queue id), g (born timestamp), key, body, and maybe the signature."""
        at, pattern = 0, [">"]
        consts: list[tuple[int, bytes]] = []
        named: dict[str, int] = {}
        in_order = sorted(holes.values(), key=lambda hole: hole.begin)
        self.pattern = (frame, *map(Hole.row, in_order))
        for hole in in_order:
            consts.append((len(pattern) - 1, frame[at : hole.begin]))
            named[hole.name] = len(pattern)
            pattern += [f"{hole.begin - at}s", f"{hole.end - hole.begin}s"]
            at = hole.end
        self._cut, self._size = Struct("".join(pattern)), len(frame)
        self._consts = tuple(consts)
        self._columns = tuple(named[name] for name in _COLUMNS[:5])
        self._numbers: dict[bytes, int] = {}
        self.command = command
        writings = [holes[name].writing for name in ("opaque", "e", "g")]
        opaque, queue_id, born = [one for one in writings if one is not None]
        self.opaque, self._queue_id, self._born = opaque, queue_id, born
        before, key, after = _around_key(command)
        assert key
        self.before, self.after = before.encode(), after.encode()
        self._signature = named.get(SIGNATURE)
        texts = {name: text_of(value).replace("%", "%%") for name, value in command.ext.items()}
        properties = before.replace("%", "%%") + "%b" + after.replace("%", "%%")
        texts |= {"e": "%d", "g": "%d", "i": properties}
        self._signed = "".join(texts[name] for name in signed_names(command)).encode(
            errors="surrogatepass"
        )

    def signed_fields(self, cut: Cut) -> list[bytes]:
        """For each frame, the part of its header that its signature covers."""
        holes = zip(cut.queue_ids, cut.born_timestamps_ms, cut.uniq_keys, strict=True)
        return list(map(self._signed.__mod__, holes))

    def cut(self, data: bytes | bytearray, at: int) -> Cut | None:
        """Unpack up to `BURST_MAX` frames of this form from `at`; None if none matches."""
        size = self._size
        count = min((len(data) - at) // size, BURST_MAX)
        if not count:
            return None
        columns = list(zip(*self._cut.iter_unpack(data[at : at + count * size]), strict=True))
        same = min([equal_from_start(columns[column], const) for column, const in self._consts])
        if not same:
            return None
        if same < count:
            columns = [column[:same] for column in columns]
        opaques, queue_ids, born, keys, bodies = [columns[column] for column in self._columns]
        signatures = () if self._signature is None else columns[self._signature]
        if (
            not self.opaque.fits(opaques)
            or not self._queue_id.fits(queue_ids)
            or not self._born.fits(born)
            or not b"".join(keys).isalnum()
            or (signatures and not b"".join(signatures).translate(_WITHOUT_SIGNS).isalnum())
        ):
            return None
        numbers = list(map(self._born.number, born))
        return Cut(
            same * size, opaques, self._queue_ids(queue_ids), numbers, keys, bodies, signatures
        )

    def _queue_ids(self, column: Sequence[bytes]) -> list[int]:
        """Decode queue ids through a cache, since a producer uses few of them."""
        known = self._numbers
        try:
            return [known[raw] for raw in column]
        except KeyError:
            if len(known) > NUMBERS_MAX:
                known.clear()
            known.update({raw: self._queue_id.number(raw) for raw in column})
        return [known[raw] for raw in column]


@compiled(Cut, BURST_MAX)
def cut_frames(form: SendForm, data: bytes | bytearray, at: int) -> Cut | None:
    """As `SendForm.cut`."""
    return form.cut(data, at)


def equal_from_start(column: Sequence[bytes], const: bytes) -> int:
    """How many of the first values are `const`."""
    if column.count(const) == len(column):
        return len(column)
    return next(index for index, value in enumerate(column) if value != const)


def form_of(data: bytes | bytearray, at: int) -> SendForm | None:
    """Make a form from the complete frame at `at`; None if the frame does not suit a burst.

    It must be a SEND_MESSAGE_V2, neither oneway nor a batch, with a body and alphanumeric UNIQ_KEY.
    """
    total, serialize, high, header_size = _HEAD.unpack_from(data, at)
    frame, end = bytes(data[at : at + 4 + total]), HEAD_BYTES + header_size
    if high or end > len(frame):
        return None
    command = _decoded(serialize, frame[HEAD_BYTES:end])
    if (
        command is None
        or command.code != RequestCode.SEND_MESSAGE_V2
        or command.flag
        or command.remark is not None
        or not 0 < len(frame) - end <= BODY_MAX
        or command.ext.get("m") not in {None, "false", False}
    ):
        return None
    holes = _holes(frame[HEAD_BYTES:end], command)
    if holes is None:
        return None
    holes["body"] = Hole("body", end, len(frame), None)
    if command.serialize is Serialize.ROCKETMQ:
        for name, first, last in overridden(frame[HEAD_BYTES:end]):
            if name in {b"e", b"g", b"i"}:
                holes[f"first {name!r}"] = Hole(
                    "unread", HEAD_BYTES + first, HEAD_BYTES + last, None
                )
    command.body = frame[end:]
    return SendForm(frame, command, holes)


def _decoded(serialize: int, header: bytes) -> Command | None:
    try:
        return decode_header(serialize, header)
    except RemoteProtocolError:
        return None


def _around_key(command: Command) -> tuple[str, str, str]:
    """Split the properties into (before, UNIQ_KEY, after); all are empty without a usable key."""
    text = command.ext.get("i")
    if not isinstance(text, str):
        return "", "", ""
    at = text.find(KEY_NAME) + len(KEY_NAME)
    end = text.find("\x02", at)
    key = text[at:end]
    if (
        at < len(KEY_NAME)
        or end < 0
        or len(key) > KEY_MAX
        or not key.isascii()
        or not key.isalnum()
    ):
        return "", "", ""
    return text[:at], key, text[end:]


def _holes(header: bytes, command: Command) -> dict[str, Hole] | None:
    """Locate opaque, queue id (e), born time (g) and key; None if one is missing or unusual."""
    serialize, ext, replace = command.serialize, command.ext, msgspec.structs.replace
    holes: dict[str, Hole] = {}
    for name in ("opaque", "e", "g"):
        value = command.opaque if name == "opaque" else ext.get(name, "")
        is_text = isinstance(value, str) or serialize is Serialize.JSON
        if name == "opaque" and serialize is Serialize.ROCKETMQ:
            written = b"", command.opaque.to_bytes(4, "big", signed=True), _ANY_INT
        else:
            found = _written(value, as_text=is_text)
            if found is None:
                return None
            written = found
        prefix, raw, writing = written
        other = raw.translate(writing.other)
        number = writing.number(other)
        changed = (
            replace(command, opaque=number)
            if name == "opaque"
            else replace(command, ext={**ext, name: other.decode() if is_text else number})
        )
        at = _place(header, command, changed, prefix + raw, prefix + other)
        if at is None:
            return None
        begin = HEAD_BYTES + at + len(prefix)
        holes[name] = Hole(name, begin, begin + len(raw), writing)
    before, text, after = _around_key(command)
    key = text.encode()
    other = key.translate(_OTHER_LETTER)
    changed = replace(command, ext={**ext, "i": before + other.decode() + after})
    at = _place(header, command, changed, key, other) if key else None
    if at is None:
        return None
    holes["key"] = Hole("key", HEAD_BYTES + at, HEAD_BYTES + at + len(key), None)
    if signature := str(ext.get(SIGNATURE, "")).encode(errors="replace"):
        other = signature.translate(_OTHER_LETTER)
        changed = replace(command, ext={**ext, SIGNATURE: other.decode()})
        at = _place(header, command, changed, signature, other)
        if at is None:
            return None
        holes[SIGNATURE] = Hole(SIGNATURE, HEAD_BYTES + at, HEAD_BYTES + at + len(signature), None)
    return holes


def _place(
    header: bytes, command: Command, changed: Command, raw: bytes, other: bytes
) -> int | None:
    """Find the occurrence of `raw` whose replacement by `other` makes the header `changed`."""
    at = -1
    for _ in range(PLACES_MAX):
        at = header.find(raw, at + 1)
        if at < 0:
            return None
        if _decoded(command.serialize, header[:at] + other + header[at + len(raw) :]) == changed:
            return at
    return None
