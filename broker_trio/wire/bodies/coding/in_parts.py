"""Encodes bodies with a large table some entries at a time.

`encode_in_parts` makes the same bytes as `encode_body`, as a generator that yields between two
parts, so that the broker serves other requests meanwhile. The table must not change until the end:
callers pass a copy.
"""

from collections.abc import Callable, Generator
from struct import pack
from typing import Any, Final

import msgspec

from broker_trio.model.route import MessageQueue
from broker_trio.wire import cbor
from broker_trio.wire.bodies.coding import convert, json_text
from broker_trio.wire.bodies.coding.codec import queue_as_array
from broker_trio.wire.frames.command import Serialize

PART: Final = 100  # entries per part; the largest take 20 µs each
_MAP: Final = 5 << 5  # CBOR's major type, in the highest three bits
_HEADS: Final = ((24, ""), (1 << 8, "B"), (1 << 16, "H"), (1 << 32, "I"))
_HEAD_BYTES: Final = {24: 2, 25: 3, 26: 5}  # by the lowest five bits of the first byte; else 1


def encode_in_parts(
    value: msgspec.Struct, serialize: Serialize, *, bare_keys: bool = False, part: int = PART
) -> Generator[None, None, bytes]:
    """Encode `value`, and yield after every `part` entries of a table or list.

    With `bare_keys`, integer keys in JSON have no quotes, as Apache's broker writes them.
    """
    members = {
        name: getattr(value, attribute) for name, attribute in convert.members_to_write(type(value))
    }
    present = {name: member for name, member in members.items() if member is not None}
    if serialize == Serialize.CBOR:
        pieces = [_cbor_head(_MAP, len(present))]
        for name, member in present.items():
            pieces.append(cbor.dumps(name))
            pieces += yield from _parts(member, part, _cbor, _cbor_joined)
        return b"".join(pieces)
    java = bare_keys or convert.has_keys(type(value), MessageQueue)
    encode = json_text.dumps_java if java else _json
    pieces = []
    for name, member in present.items():
        pieces += [b"," if pieces else b"{", msgspec.json.encode(name), b":"]
        pieces += yield from _parts(member, part, encode, _json_joined)
    return b"".join([*pieces, b"}"]) if pieces else b"{}"


def _parts(
    member: Any,
    size: int,
    encode: Callable[[Any], bytes],
    joined: Callable[[int, list[bytes]], list[bytes]],
) -> Generator[None, None, list[bytes]]:
    """The encoded member, in pieces."""
    if not isinstance(member, dict | list) or len(member) <= size:
        return [encode(member)]
    yield  # The caller has just copied the large table, so let other tasks run first.
    container: Callable[[list[Any]], Any] = list
    entries = member
    if isinstance(member, dict):
        container = dict
        entries = [one for one in member.items() if one[1] is not None]
    texts = []
    for at in range(0, len(entries), size):
        if at:
            yield
        texts.append(encode(container(entries[at : at + size])))
    return joined(len(entries), texts)


def _json(member: Any) -> bytes:
    return msgspec.json.encode(convert.write(member, str))


def _json_joined(_count: int, texts: list[bytes]) -> list[bytes]:
    first = texts[0][:1]
    last = texts[0][-1:]
    return [first, b",".join(text[1:-1] for text in texts), last]


def _cbor(member: Any) -> bytes:
    return cbor.dumps(convert.write(member, queue_as_array))


def _cbor_joined(count: int, texts: list[bytes]) -> list[bytes]:
    head = _cbor_head(texts[0][0] & ~31, count)
    return [head, *(text[_HEAD_BYTES.get(text[0] & 31, 1) :] for text in texts)]


def _cbor_head(major: int, count: int) -> bytes:
    """The CBOR head of a map or array of `count` entries.

    A count below 24 is part of the first byte. Otherwise that byte has 24, 25 or 26, and the count
    follows in 1, 2 or 4 bytes.
    """
    for step, (limit, form) in enumerate(_HEADS):
        if count < limit:
            return pack(
                f">B{form}", major | (23 + step if form else count), *([count] * bool(form))
            )
    raise AssertionError(f"{count} entries")
