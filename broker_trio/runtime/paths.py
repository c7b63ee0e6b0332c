"""Checks path names on a Disk: relative, with `/`, and unable to leave the root.

The real and the simulated Disk check every name here, so that a name from outside (a topic in a
request, a file list from another broker) never reaches a file beyond the store.
"""

from collections.abc import Iterator
from typing import Final

NAME_BYTES_MAX: Final = 255  # a component's limit on every file system we run on (NAME_MAX)


def check_path(path: str) -> str:
    """Return the path. Raises `ValueError` for NUL and for components empty, `.` or `..`."""
    if not path or "\0" in path:
        raise ValueError(f"not a path on a disk: {path!r}")
    for name in path.split("/"):
        if name in {"", ".", ".."}:
            raise ValueError(f"path {path!r} leaves the disk or is not plain")
    return path


def check_directory(directory: str) -> str:
    """Like `check_path`; the empty string is the root."""
    return check_path(directory) if directory else directory


def parent_of(path: str) -> str:
    """The directory that holds the path; empty for the root."""
    return path.rpartition("/")[0]


def ancestors(directory: str) -> Iterator[str]:
    """The directory's own path and those above it, outermost first; none for the root."""
    at = 0
    while directory and at != -1:
        at = directory.find("/", at + 1)
        yield directory if at == -1 else directory[:at]
