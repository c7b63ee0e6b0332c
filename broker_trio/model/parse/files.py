"""Reads a whole file that a user has named, up to a limit.

A wrong name may be that of a store's segment, of /dev/zero or of an endless pipe, and reading it
whole would take all memory.
"""

import errno
from pathlib import Path
from typing import BinaryIO, Final

from broker_trio.model.parse.sizes import size_text

FILE_BYTES_MAX: Final = 4 << 20  # enough for settings, keys and certificates
CHUNK_BYTES: Final = 1 << 20


def read_limited(
    source: Path | BinaryIO, bytes_max: int = FILE_BYTES_MAX, *, regular_only: bool = False
) -> bytes:
    """Return the content of a file or a stream. Raises `OSError`, whose `strerror` has the limit.

    `regular_only` refuses pipes and devices, for callers that must not wait for a writer.
    """
    if not isinstance(source, Path):
        return _read_stream(source, bytes_max)
    if source.stat().st_size > bytes_max:
        raise _make_size_error(str(source), bytes_max)
    if regular_only and not source.is_file():
        raise OSError(errno.EINVAL, "Not a regular file", str(source))
    with source.open("rb") as file:
        return _read_stream(file, bytes_max)


def _read_stream(stream: BinaryIO, bytes_max: int) -> bytes:
    """Read in chunks, because `read` allocates the size that it is asked for."""
    data = bytearray()
    while len(data) <= bytes_max:
        wanted = min(CHUNK_BYTES, bytes_max + 1 - len(data))
        chunk = stream.read(wanted)
        data += chunk
        if len(chunk) < wanted:
            return bytes(data)
    raise _make_size_error(getattr(stream, "name", "<stdin>"), bytes_max)


def _make_size_error(name: str, bytes_max: int) -> OSError:
    return OSError(errno.EFBIG, f"Larger than the limit of {size_text(bytes_max)}", name)
