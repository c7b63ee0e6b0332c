"""Puts a checksum into a table's JSON, and tells damage from an edit when the file is read.

    {
        "brokerTrioChecksum":"<second> <size> <CRC-32>",      of all that follows this member

Apache's broker ignores the member, and drops it when it writes the file. A copy of the file
carries it along. An editor leaves it wrong, but also changes the file's time, which the broker has
set to that second. So a wrong checksum means damage only while the file still has its time.

In a file of offsets, a difference of exactly one bit is damage whatever the time says, because it
could make a group skip messages. A CRC locates a single flipped bit, so that is corrected.
"""

import re
from typing import Final, NamedTuple
from zlib import crc32

from broker_trio.runtime.slices import Slices
from broker_trio.store.snapshot import count_different_bits

HEAD_FORMAT: Final = b'{\n\t"brokerTrioChecksum":"%011d %010d %08x",'
HEAD_PATTERN: Final = re.compile(rb'\{\n\t"brokerTrioChecksum":"(\d{11}) (\d{10}) ([0-9a-f]{8})",')
HEAD_BYTES: Final = len(HEAD_FORMAT % (0, 0, 0))
SLICE_BYTES: Final = 1 << 20
FLIPPED: Final = "a bit was flipped"


class CheckedContent(NamedTuple):
    """What a file holds. With a `problem`, `data` is the corrected content or None."""

    data: bytes | None
    problem: str = ""
    is_protected: bool = False  # whether its checksum and its time would reveal damage


def add_checksum(pieces: list[bytes], second: int) -> Slices[list[bytes]]:
    """Return the pieces of a JSON object with the checksum as its first member."""
    assert pieces[0].startswith(b"{")
    if pieces == [b"{}"]:
        return pieces
    body = [pieces[0][1:], *pieces[1:]]
    checksum = 0
    size = 0
    pause_at = SLICE_BYTES
    for piece in body:
        checksum = crc32(piece, checksum)
        size += len(piece)
        if size >= pause_at:
            pause_at = size + SLICE_BYTES
            yield
    return [HEAD_FORMAT % (second, size, checksum), *body]


def check_text(data: bytes, *, modified_ms: int, has_offsets: bool) -> CheckedContent:
    """Judge the content of a JSON file by its checksum, if it has one.

    The *file's head* is the member with the checksum, and the *body* is the rest. The cases are, in
    order:

    1. The checksum is right: the content is accepted.
    2. One bit of the head is flipped: it is corrected.
    3. There is no head, as in a file that Apache's broker wrote: accepted unchecked.
    4. One bit of the body is flipped, in a file that has its time or holds offsets: corrected.
    5. The file has its time, or a run of NUL bytes, which no editor writes: rejected as damaged.
    6. Otherwise somebody has edited the file: accepted unchecked.
    """
    head = data[:HEAD_BYTES]
    body = data[HEAD_BYTES:]
    checksum = crc32(body)
    found = HEAD_PATTERN.fullmatch(head)
    has_its_time = found is not None and int(found[1]) * 1000 == modified_ms
    if found is not None and int(found[3], 16) == checksum:
        return CheckedContent(data, is_protected=has_its_time)
    right_head = HEAD_FORMAT % (modified_ms // 1000, len(body), checksum)
    if count_different_bits(head, right_head) == 1:
        return CheckedContent(right_head + body, FLIPPED)
    if found is None:
        return CheckedContent(data)
    has_zeros = b"\0\0" in body
    if (has_its_time or has_offsets) and int(found[2]) == len(body) and not has_zeros:
        corrected = _correct_bit(body, checksum ^ int(found[3], 16))
        if corrected is not None:
            return CheckedContent(head + corrected, FLIPPED)
    if has_its_time or has_zeros:
        return CheckedContent(None, "the checksum is wrong")
    return CheckedContent(data)


def _correct_bit(data: bytes, difference: int) -> bytes | None:
    """Flip the one bit that changes the CRC by `difference`, if there is such a bit.

    A CRC is linear. So its steps are undone on the difference, until only that bit is left.
    """
    table = [crc32(bytes([byte])) ^ crc32(b"\0") for byte in range(256)]
    byte_by_top = {value >> 24: byte for byte, value in enumerate(table)}
    for position in reversed(range(len(data))):
        byte = byte_by_top[difference >> 24]
        difference = (difference ^ table[byte]) << 8 | byte
        if difference == byte and byte.bit_count() == 1:
            corrected = bytearray(data)
            corrected[position] ^= byte
            return bytes(corrected)
    return None
