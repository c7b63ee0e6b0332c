"""Unpacks compressed message bodies, up to a size limit: a few KiB may unpack to gigabytes.

Bits 8 to 10 of a message's sysFlag name the kind of compression. zlib is always available. LZ4 and
Zstandard need the packages `lz4` and `zstandard`, which are imported for the first such message.
"""

import importlib
import zlib
from collections.abc import Callable
from typing import Any, Final

from broker_trio.installation import install_hint
from broker_trio.model.errors import BodyUnreadable

UNPACKED_MAX: Final = 64 << 20
# Compressed bytes per call. Zstandard's stream has no output limit, and 512 bytes unpack to at most
# 16 MiB.
ZSTD_STEP: Final = 512


def unpacked(data: bytes, kind: int, name: str, limit: int = UNPACKED_MAX) -> bytes:
    """The unpacked body of the message `name`. Raises `BodyUnreadable`."""
    unpack = KINDS.get(kind)
    if unpack is None:
        raise _build_unpack_error(name, f"it uses an unknown compression type, number {kind}")
    body, whole = unpack(data, name, limit)
    if len(body) > limit:
        raise _build_unpack_error(name, f"more than {limit} bytes unpacked")
    if not whole:
        raise _build_unpack_error(name, "the compressed data ends too early")
    return body


def _zlib(data: bytes, name: str, limit: int) -> tuple[bytes, bool]:
    stream = zlib.decompressobj()
    try:
        return stream.decompress(data, limit + 1), stream.eof
    except zlib.error as error:
        raise _build_unpack_error(name, f"zlib: {error}") from error


def _lz4(data: bytes, name: str, limit: int) -> tuple[bytes, bool]:
    stream = _module(name, "LZ4", "lz4", "lz4.frame").LZ4FrameDecompressor()
    try:
        return stream.decompress(data, max_length=limit + 1), stream.eof
    except Exception as error:  # which types it raises depends on its version
        raise _build_unpack_error(name, f"LZ4: {error}") from error


def _zstd(data: bytes, name: str, limit: int) -> tuple[bytes, bool]:
    stream = _module(name, "Zstandard", "zstandard", "zstandard").ZstdDecompressor().decompressobj()
    pieces = []
    size = 0
    try:
        for at in range(0, len(data), ZSTD_STEP):
            pieces.append(stream.decompress(data[at : at + ZSTD_STEP]))
            size += len(pieces[-1])
            if stream.eof or size > limit:
                break
    except Exception as error:
        raise _build_unpack_error(name, f"Zstandard: {error}") from error
    return b"".join(pieces), stream.eof


KINDS: Final[dict[int, Callable[[bytes, str, int], tuple[bytes, bool]]]] = {
    0: _zlib,  # clients before 5.0 leave the bits 0
    1: _lz4,
    2: _zstd,
    3: _zlib,
}


def _module(name: str, kind: str, package: str, module: str) -> Any:
    try:
        return importlib.import_module(module)
    except ImportError as error:
        why = f"it is compressed with {kind}, which needs a package: {install_hint(package)}"
        raise _build_unpack_error(name, why) from error


def _build_unpack_error(name: str, why: str) -> BodyUnreadable:
    return BodyUnreadable(f"the body of message {name} cannot be unpacked: {why}")
