"""Defines the interfaces to the bucket and the clock, which a simulation replaces."""

import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple, Protocol, final

from broker_trio.ops.errors import Failure, NobodyReached
from broker_trio.ops.text import now_ms
from broker_trio.runtime.seams import Clock


class BucketBusy(Failure):
    """The bucket has responded with a transient error, such as SlowDown."""


class BucketUnreachable(NobodyReached):
    """The connection to the bucket has failed, or has stalled."""


class ListedObject(NamedTuple):
    name: str
    size: int
    modified_ms: int  # by the bucket's clock


class ObjectStore(Protocol):
    """The objects below a prefix. Calls block and raise `Failure`, and `str` is the location."""

    def put(self, name: str, data: bytes) -> None:
        """Store all of the object, or nothing."""

    def get(self, name: str) -> bytes | None: ...

    def find(self, name: str) -> ListedObject | None: ...

    def list_objects(self, directory: str, after: str | None) -> Iterator[ListedObject]:
        """Yield the objects below a directory whose names sort after `after`, in that order."""

    def list_directories(self, directory: str) -> list[str]: ...

    def delete(self, names: Sequence[str]) -> None:
        """Delete the objects. One that is already gone is no error."""

    def find_version(self, name: str) -> str | None:
        """The id of an object's current version; None if the bucket keeps no versions."""

    def try_deleting_version(self, name: str, version: str) -> bool:
        """Delete a version for good. False if the bucket forbids that."""


class BlockingClock(Clock, Protocol):
    """The clock of code that runs outside an event loop."""

    def sleep(self, seconds: float, /) -> None: ...


@final
class SystemClock:
    """The `BlockingClock` of a real process."""

    wall_ms = staticmethod(now_ms)
    monotonic = staticmethod(time.monotonic)
    sleep = staticmethod(time.sleep)
