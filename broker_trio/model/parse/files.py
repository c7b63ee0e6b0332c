"""Reads a whole file that a user has named, up to a limit.

A wrong name may be that of a store's segment, of /dev/zero or of an endless pipe, and reading it
whole would take all memory.
"""

import errno
from pathlib import Path
from typing import BinaryIO, Final

from broker_trio.model.parse.sizes import size_text

FILE_BYTES_MAX: Final = 4 << 20  # enough for settings, keys and certificates


def read_limited(
    source: Path | BinaryIO, bytes_max: int = FILE_BYTES_MAX, *, regular_only: bool = False
) -> bytes:
    """Return the content of a file or a stream. Raises `OSError`, whose `strerror` has the limit.

    `regular_only` refuses pipes and devices, for callers that must not wait for a writer.
    """
    if not isinstance(source, Path):
        data = source.read(bytes_max + 1)
        if len(data) > bytes_max:
            raise _make_size_error(getattr(source, "name", "<stdin>"), bytes_max)
        return data
    if source.stat().st_size > bytes_max:
        raise _make_size_error(str(source), bytes_max)
    if regular_only and not source.is_file():
        raise OSError(errno.EINVAL, "Not a regular file", str(source))
    with source.open("rb") as file:
        return read_limited(file, bytes_max)


def _make_size_error(name: str, bytes_max: int) -> OSError:
    return OSError(errno.EFBIG, f"Larger than the limit of {size_text(bytes_max)}", name)
