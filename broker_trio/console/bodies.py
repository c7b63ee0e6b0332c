"""Decodes a message's body as JSON, CBOR, text or bytes, for display in the web console.

The pages call `shown` for one message, and `preview` for a row of a list. A body can be anything
that a producer has sent, so the size, the depth and the lines of the result are all limited. To
*unpack* a body is to decompress it, and a *document* is a body that parses as JSON or CBOR.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from io import BytesIO
from itertools import islice
from typing import Any, Final, NamedTuple

import cbor2

from broker_trio.model.errors import BodyUnreadable
from broker_trio.model.message import MessageExt
from broker_trio.ops.text import one_line

UNPACKED_MAX: Final = 4 << 20  # what a broker stores at most
DECODED_BYTES_MAX: Final = 256 << 10  # As Python objects, a document takes 25 times its size.
TEXT_BYTES_MAX: Final = 64 << 10
HEX_BYTES_MAX: Final = 2 << 10
LINES_MAX: Final = 1_000
DEPTH_MAX: Final = 32
PREVIEW_CHARS: Final = 160
CBOR_HEADS: Final = range(0x80, 0xDC)  # the first byte of an array, a map or a tag


class BodyLine(NamedTuple):
    """One line of a document. `style` names the type of its value."""

    indent: str
    key: str
    value: str
    style: str = ""
    comma: str = ""


class ShownBody(NamedTuple):
    """A body for a page: `lines` for JSON and CBOR, else `text`. `is_cut`: there is more."""

    format: str
    size: int
    lines: list[BodyLine]
    text: str = ""
    is_cut: bool = False
    problem: str = ""


class _Number(str):
    """A JSON number as it was written, which a float would round."""

    __slots__ = ()


class _Members(list[tuple[Any, Any]]):
    """A JSON object as it was written, with repeated names."""


class _PlainTags(dict[int, Any]):
    """Keeps cbor2 from interpreting tags, which can make huge numbers, patterns and cycles."""

    def __missing__(self, tag: int) -> Any:
        return lambda value, _immutable: cbor2.CBORTag(tag, value)


def unpack(message: MessageExt) -> tuple[bytes, str]:
    """Return the unpacked body and "", or the stored bytes and why they cannot be unpacked."""
    try:
        return message.body_within(UNPACKED_MAX), ""
    except BodyUnreadable as error:
        return message.stored_body, str(error)


def contains(body: bytes, text: str) -> bool:
    """Whether the unpacked body has the text, as it is or with the escapes of JSON."""
    if text.encode() in body:
        return True
    if b"\\" not in body:
        return False
    # Read the whole body as one JSON string. That resolves its escapes, and builds no document.
    inner = body.replace(rb"\\", rb"\u005c").replace(rb"\"", b'"').replace(b'"', rb"\"")
    try:
        return text in json.loads(f'"{inner.decode()}"', strict=False)
    except ValueError:  # It is not JSON, so its backslashes are no escapes.
        return False


def shown(message: MessageExt) -> ShownBody:
    body, problem = unpack(message)
    text = None if problem else _text(body, TEXT_BYTES_MAX)
    if not problem and (document := _document(body, is_text=text is not None)):
        lines = list(islice(_lines(document[1]), LINES_MAX + 1))
        return ShownBody(document[0], len(body), lines[:LINES_MAX], "", len(lines) > LINES_MAX)
    if text is not None:
        return ShownBody("text", len(body), [], text, len(body) > TEXT_BYTES_MAX)
    dump = "\n".join(_hex_line(body, at) for at in range(0, min(len(body), HEX_BYTES_MAX), 16))
    return ShownBody("binary", len(body), [], dump, len(body) > HEX_BYTES_MAX, problem)


def preview(body: bytes, problem: str) -> tuple[str, str]:
    """Return two texts for a row: the body's format ("" for text), and its beginning on one line.

    The arguments are the result of `unpack`.
    """
    if problem:
        return "compressed", "not unpacked"
    kind = ""
    text = _text(body, PREVIEW_CHARS * 4)
    if text is None and (document := _document(body, is_text=False)):
        lines = islice(_lines(document[1]), PREVIEW_CHARS // 4)
        kind = "CBOR"
        text = " ".join(line.key + line.value + line.comma for line in lines)
    if text is None:
        kind = "binary"
        text = body[: PREVIEW_CHARS // 3].hex(" ")
    text = " ".join(one_line(text[: PREVIEW_CHARS * 4]).split())
    return kind, text if len(text) <= PREVIEW_CHARS else text[:PREVIEW_CHARS] + "…"


def _text(body: bytes, limit: int) -> str | None:
    """The first bytes as text; None unless they are UTF-8 without NUL."""
    try:
        text = body[:limit].decode()
    except UnicodeDecodeError as error:
        if len(body) <= limit or error.start < limit - 3:  # else the limit has split a character
            return None
        text = body[: error.start].decode()
    return None if "\0" in text else text


def _document(body: bytes, *, is_text: bool) -> tuple[str, Any] | None:
    """Return "JSON" or "CBOR" and the parsed body, or None if it is too large or neither.

    Text is tried only as a JSON object or array. Other bytes are tried as a CBOR array, map or tag,
    which must fill the whole body: much binary data begins with a valid CBOR value by chance.
    """
    if len(body) > DECODED_BYTES_MAX:
        return None
    with suppress(ValueError, TypeError, RecursionError, cbor2.CBORDecodeError):
        if is_text and body.lstrip()[:1] in {b"{", b"["}:
            numbers: dict[str, Any] = {"parse_int": _Number, "parse_float": _Number}
            return "JSON", json.loads(body, object_pairs_hook=_Members, **numbers)
        if not is_text and body[0] in CBOR_HEADS:
            stream = BytesIO(body)
            value = cbor2.load(stream, semantic_decoders=_PlainTags(), max_depth=DEPTH_MAX)
            return ("CBOR", value) if stream.tell() == len(body) else None
    return None


def _lines(value: Any, depth: int = 0, key: str = "", comma: str = "") -> Iterator[BodyLine]:
    """Yield a document's lines in the style of indented JSON, with `…` at `DEPTH_MAX`.

    `key` goes before the value's first line, and `comma` after its last.
    """
    indent = "  " * depth
    if isinstance(value, cbor2.CBORTag):
        yield from _lines(value.value, depth, f"{key}tag {value.tag} ", comma)
        return
    if not isinstance(value, list | tuple | Mapping):
        yield BodyLine(indent, key, *_scalar(value), comma)
        return
    is_map = isinstance(value, _Members | Mapping)
    begin, end = "{}" if is_map else "[]"
    if not value or depth == DEPTH_MAX:
        yield BodyLine(indent, key, f"{begin}{'…' if value else ''}{end}", "", comma)
        return
    yield BodyLine(indent, key, begin)
    for number, item in enumerate(value.items() if isinstance(value, Mapping) else value, 1):
        name, inner = (f"{_scalar(item[0])[0]}: ", item[1]) if is_map else ("", item)
        yield from _lines(inner, depth + 1, name, "," if number < len(value) else "")
    yield BodyLine(indent, "", end, "", comma)


def _scalar(value: object) -> tuple[str, str]:
    if isinstance(value, bytes):
        return f"h'{value.hex()}'", "string"
    if value is None or isinstance(value, bool):
        return json.dumps(value), "word"
    if isinstance(value, _Number | int | float):
        return str(value), "number"
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False), "string"
    return repr(value), "word"


def _hex_line(body: bytes, at: int) -> str:
    part = body[at : at + 16]
    letters = "".join(chr(byte) if 32 <= byte < 127 else "." for byte in part)
    return f"{at:06x}  {part.hex(' '):<47}  {letters}"
