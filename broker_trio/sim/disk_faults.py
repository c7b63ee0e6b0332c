"""Plans the faults of a simulated disk: errors, and a power loss or kill at the k-th operation.

Tests of crash recovery plan faults here, and the simulated disk calls `error` before an operation
and `counted` after it. Operations that change the disk are numbered, and the process can crash at
any of them: the call never returns, and raises `Dead`.

Most operations count once, when their change has reached the page cache. A flush (fsync) and a sync
of a directory count twice: first before anything is durable, and again when all of it is. `reserve`
preallocates space, and `replace` rewrites a file atomically. The counts are:

    write, reserve, truncate, create, rename, unlink      1 each
    flush, sync (of a directory)                          2 each: inside, and at the end
    replace                                               create, write, 2 x flush, rename, 2 x sync

A loop over every k tries a crash between any two operations, even those that are only milliseconds
apart, which random times would hardly ever hit:

    for k in itertools.count(1):
        disk = SimDisk(random.Random(k))
        disk.faults.power_off_at(k)
        …run; break where no Dead was raised…
        disk.restart()
        …recover; check…
"""

import errno
import os
from collections import deque
from dataclasses import dataclass
from typing import Final, Literal, final

Kind = Literal[
    "write", "read", "flush", "reserve", "truncate", "create", "rename", "unlink", "sync"
]
HISTORY_MAX: Final = 64


class Dead(BaseException):
    """Raised by every call of a killed process on its disk or network. Must not be caught."""


@dataclass(slots=True)
class _Error:
    """A planned error: let `skip` matching calls pass, then fail `times` calls (None: all)."""

    kind: Kind
    path: str
    number: int  # the errno
    skip: int
    times: int | None


@final
class DiskFaults:
    """The planned faults of one disk, which stay over restarts until `clear`."""

    def __init__(self) -> None:
        self.operations = 0  # counted since the disk was made
        self.errors = 0  # raised since then
        self.history: deque[str] = deque(maxlen=HISTORY_MAX)
        self._power_off_at: int | None = None  # the number of the operation that crashes
        self._power = True  # the planned crash is a power loss; False means kill -9
        self._crash_after_change: tuple[str, int] | None = None
        self._errors: list[_Error] = []

    def power_off_at(self, operation: int) -> None:
        """Lose power at this operation, counted from now; 1 is the next."""
        assert operation > 0
        self._power_off_at = self.operations + operation
        self._power = True

    def kill_at(self, operation: int) -> None:
        """Be killed (kill -9) at this operation, counted from now; the page cache stays."""
        self.power_off_at(operation)
        self._power = False

    def crash_after_change(self, path: str, operation: int, *, power: bool) -> None:
        """Plan a crash that starts counting only when a path with the prefix `path` changes.

        That change is operation 1. Later operations count whatever their path.
        """
        self._crash_after_change = (path, operation)
        self._power = power

    def fail(
        self,
        kind: Kind,
        *,
        path: str = "",
        number: int = errno.EIO,
        skip: int = 0,
        times: int | None = 1,
    ) -> None:
        """Make calls of a kind, on paths that start with `path`, raise `OSError(number)`.

        The first `skip` calls pass, then `times` calls fail (None: all).
        """
        self._errors.append(_Error(kind, path, number, skip, times))

    @property
    def next_is_last(self) -> bool:
        """Whether the planned crash comes at the next operation."""
        return self.operations + 1 == self._power_off_at

    def clear(self) -> None:
        """Drop all planned faults; the count of operations goes on."""
        self._errors.clear()
        self._crash_after_change = None
        self._power_off_at = None

    def error(self, kind: Kind, path: str) -> OSError | None:
        """The error that this call must raise, if any."""
        for armed in self._errors:
            if armed.kind != kind or not path.startswith(armed.path):
                continue
            if armed.skip:
                armed.skip -= 1
                continue
            if armed.times is not None:
                armed.times -= 1
                if not armed.times:
                    self._errors.remove(armed)
            self.errors += 1
            return OSError(armed.number, os.strerror(armed.number), path)
        return None

    def counted(self, kind: Kind, path: str) -> Literal["power", "kill"] | None:
        """Count one operation; return how the process exits at it, if it does."""
        if self._crash_after_change is not None:
            watched, operation = self._crash_after_change
            if path.startswith(watched):
                self._power_off_at = self.operations + operation
                self._crash_after_change = None
        self.operations += 1
        self.history.append(f"{self.operations} {kind} {path}")
        if self.operations != self._power_off_at:
            return None
        self._power_off_at = None
        return "power" if self._power else "kill"
