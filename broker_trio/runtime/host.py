"""Reads facts of the host: open files and their limit, processors, error texts, key files.

Segments, key indexes and connections need file descriptors. A broker without any left refuses
connections first and then fails to begin a new segment, so operators watch their number.
"""

import errno
import gc
import os
import resource
from typing import NamedTuple

DESCRIPTORS = "/proc/self/fd"
FILE_BYTES_MAX = 4 << 20


class DescriptorUse(NamedTuple):
    """Descriptors in use (-1: unknown on this system) and the soft limit (-1: none)."""

    used: int
    limit: int


def system_text(number: int) -> str:
    """The system's text for an error number: 111 is "Connection refused"."""
    return os.strerror(number)


def open_files() -> DescriptorUse:
    """The file descriptors of this process."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        used = len(os.listdir(DESCRIPTORS)) - 1  # without the one that the listing itself uses
    except OSError:
        used = -1
    return DescriptorUse(used, -1 if soft == resource.RLIM_INFINITY else soft)


def read_file(path: str) -> bytes:
    """The content of a small file, such as a key or a certificate. Raises `OSError`."""
    if os.path.exists(path) and not os.path.isfile(path):  # reading a pipe might never end
        raise OSError(errno.EINVAL, "Not a regular file", path)
    with open(path, "rb") as file:
        content = file.read(FILE_BYTES_MAX + 1)
    if len(content) > FILE_BYTES_MAX:
        raise OSError(errno.EFBIG, f"Larger than {FILE_BYTES_MAX} bytes", path)
    return content


def release_memory() -> None:
    """Give freed memory back to the system. The C library of GNU keeps it unless it is told so."""
    import ctypes  # noqa: PLC0415 -- most processes never need it

    gc.collect()  # it also empties Python's free lists, whose few objects keep whole arenas in use
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        trim(0)


def processors() -> int:
    """The number of processors of the host."""
    return os.cpu_count() or 1
