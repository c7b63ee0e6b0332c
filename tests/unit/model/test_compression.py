"""Tests that compressed message bodies are read as their producer gave them."""

import zlib

import pytest

from broker_trio.model.compression import unpacked
from broker_trio.model.errors import BodyUnreadable
from broker_trio.model.message import MessageExt, SysFlag

TEXT = b"x" * 1_000


def stored(body: bytes, sys_flag: int) -> MessageExt:
    return MessageExt(
        topic="t",
        queue_id=0,
        queue_offset=0,
        physical_offset=0,
        stored_body=body,
        sys_flag=sys_flag,
        properties={"UNIQ_KEY": "U"},
    )


@pytest.mark.parametrize("kind", [0, SysFlag.COMPRESSION_ZLIB])
def test_body_is_decompressed_to_the_original(kind: int) -> None:
    """zlib by either flag; what the log holds stays at hand for whoever stores it again."""
    packed = zlib.compress(TEXT)
    message = stored(packed, SysFlag.COMPRESSED | kind)
    assert (message.body, message.stored_body) == (TEXT, packed)


def test_a_plain_body_is_left_alone() -> None:
    """Also one that looks compressed: the flag decides."""
    packed = zlib.compress(TEXT)
    assert stored(packed, 0).body == packed


@pytest.mark.parametrize(
    ("body", "kind", "why"),
    [
        (b"no zlib", 0, "message U cannot be unpacked: zlib: .*incorrect header check"),
        (zlib.compress(TEXT)[:-3], 0, "ends too early"),
        (b"x", 0x400, "unknown compression type, number 4"),
        (b"x", SysFlag.COMPRESSION_LZ4, "LZ4"),
        (b"x", SysFlag.COMPRESSION_ZSTD, "Zstandard"),
    ],
)
def test_a_body_that_cannot_be_unpacked_says_why(body: bytes, kind: int, why: str) -> None:
    """Garbage, a cut stream, an unknown kind, one that needs a package."""
    with pytest.raises(BodyUnreadable, match=why):
        _ = stored(body, SysFlag.COMPRESSED | kind).body


def test_a_body_that_claims_gigabytes_is_not_unpacked() -> None:
    """The bound holds while it is unpacked."""
    with pytest.raises(BodyUnreadable, match="more than 100000 bytes"):
        unpacked(zlib.compress(bytes(100_001)), 0, "U", 100_000)
