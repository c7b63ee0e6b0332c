"""Reads and writes the value of a placeholder (`pattern.py`), as native/templates.c does.

Each reader takes a header and a position, and returns the value and the position behind it. It
raises one of `MISFITS` unless a well-formed value stands there. A text is never empty.
"""

import re
import struct
from collections.abc import Callable
from typing import Any, Final

import msgspec

from broker_trio.wire import cbor
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.templates.pattern import PlaceholderKind

MISFITS: Final = (ValueError, IndexError, struct.error, msgspec.DecodeError)
DIGITS_MAX: Final = 18  # so many never overflow 64 bits
Reader = Callable[[bytes, int], tuple[Any, int]]

_INT: Final = struct.Struct(">i").unpack_from
_pack_int: Final = struct.Struct(">i").pack
_JSON_NUMBER: Final = re.compile(rb"[0-9]*").match
_JSON_TEXT: Final = re.compile(rb'(?:"(?:[^"\\]++|\\.)++")?').match
_decode_text: Final = msgspec.json.Decoder(str).decode


def _number_of(digits: bytes) -> int:
    number = int(digits)
    if b"%d" % number != digits or not 0 <= number < 10**DIGITS_MAX:
        raise ValueError("not a plain number")
    return number


def _binary_number(header: bytes, at: int) -> tuple[int, int]:
    return _INT(header, at)[0], at + 4


def _binary_size(header: bytes, at: int) -> tuple[int, int]:
    if _INT(header, at)[0] != len(header) - at - 4:
        raise ValueError("not the size of the fields")
    return 0, at + 4


def _binary_text(header: bytes, at: int) -> tuple[bytes, int]:
    return _text(header, at + 4, _INT(header, at)[0])


def _text(header: bytes, at: int, size: int) -> tuple[bytes, int]:
    text = header[at : at + size]
    if not 0 < size == len(text):
        raise ValueError("no whole text")
    text.decode()
    return text, at + size


def _json_number(header: bytes, at: int) -> tuple[int, int]:
    digits = _JSON_NUMBER(header, at)[0]  # type: ignore[index]  # it matches anywhere
    return _number_of(digits), at + len(digits)


def _json_text(header: bytes, at: int) -> tuple[bytes, int]:
    quoted = _JSON_TEXT(header, at)[0]  # type: ignore[index]  # it matches anywhere
    return _decode_text(quoted).encode(), at + len(quoted)


def _cbor_number(header: bytes, at: int, major: int = 0) -> tuple[int, int]:
    small = header[at] - (major << 5)
    if 0 <= small < 24:
        return small, at + 1
    if not 24 <= small < 28:
        raise ValueError("another type")
    end = at + 1 + (1 << small - 24)
    if (number := int.from_bytes(header[at + 1 : end])) >= 10**DIGITS_MAX:
        raise ValueError("too large")
    return number, end


def _cbor_text(header: bytes, at: int) -> tuple[bytes, int]:
    size, at = _cbor_number(header, at, 3)
    return _text(header, at, size)


def _digits(read_text: Reader) -> Reader:
    def read(header: bytes, at: int) -> tuple[int, int]:
        text, at = read_text(header, at)
        return _number_of(text), at

    return read


READERS: Final[dict[int, dict[int, Reader]]] = {
    serialize: {
        PlaceholderKind.TEXT: text,
        PlaceholderKind.DIGITS: _digits(text),
        PlaceholderKind.NUMBER: number,
        PlaceholderKind.FIELDS_SIZE: _binary_size,
    }
    for serialize, text, number in (
        (Serialize.JSON, _json_text, _json_number),
        (Serialize.ROCKETMQ, _binary_text, _binary_number),
        (Serialize.CBOR, _cbor_text, _cbor_number),
    )
}


def _write_binary_text(text: str) -> bytes:
    data = text.encode()
    return _pack_int(len(data)) + data


WRITERS: Final[dict[int, tuple[Callable[[int], bytes], Callable[[str], bytes]]]] = {
    Serialize.JSON: (msgspec.json.encode, msgspec.json.encode),
    Serialize.ROCKETMQ: (_pack_int, _write_binary_text),
    Serialize.CBOR: (cbor.dumps, cbor.dumps),
}
"""Of a number and of a text."""
