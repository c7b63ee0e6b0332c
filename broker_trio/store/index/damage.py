"""Defines how the parts of the key index report that it must be rebuilt."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import msgspec

DELETED: Final = "the file was deleted"
TRUNCATED: Final = "the file was truncated"


class RebuildCause(msgspec.Struct, frozen=True):
    """Why the index is rebuilt from the commit log.

    `is_damage` is False if it only lacks keys that it never had, as in a restored store. Such a
    rebuild is not reported to operators as a repair.
    """

    path: str
    problem: str
    is_damage: bool = True


class IndexDamagedError(Exception):
    """The index cannot be trusted. This error does not leave the package."""

    def __init__(self, path: str, problem: str, *, is_damage: bool = True) -> None:
        super().__init__(f"{path}: {problem}")
        self.cause = RebuildCause(path, problem, is_damage)


@contextmanager
def detect_damage(path: str) -> Iterator[None]:
    """Turn a missing file or a bad sector into `IndexDamagedError`.

    Writes need it too, since a write may first have to read the sector.
    """
    try:
        yield
    except FileNotFoundError as error:
        raise IndexDamagedError(path, DELETED) from error
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        raise IndexDamagedError(path, "the device reports an I/O error") from error
