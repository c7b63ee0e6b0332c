"""Saves the confirm offset, up to which consumers may read, in `broker_trio/confirmed.cbor`.

In a pair, a message is visible only once it has the required copies. But recovery puts the whole
commit log into the consume queues, so a start hides the messages after the saved offset again.
stream/streams.py loads the offset at the start, and saves it every second.

A slave cuts its log where that has diverged from its master's. It must call `lower` before that.
Otherwise, once the log has grown again, a start after a power loss would show unconfirmed messages,
and the saved offset could lie in the middle of a new record.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

import msgspec
import trio

from broker_trio.model.errors import NO_SPACE, StoreFailed
from broker_trio.runtime.seams import Disk
from broker_trio.store import snapshot

CONFIRMED_PATH: Final = "broker_trio/confirmed.cbor"
NOTHING: Final = -1


class _Kept(msgspec.Struct, frozen=True):
    """The file holds the offset up to which consumers could read when it was saved."""

    offset: int


@final
class Confirmed:
    """Reads and writes the file. `offset` is the saved value, or `NOTHING` without a file."""

    def __init__(self, disk: Disk, visible: Callable[[], int]) -> None:
        """`visible` returns the offset up to which consumers may read now."""
        self._disk = disk
        self._visible = visible
        self._saving = trio.Lock()
        self._closed = False
        self.offset = NOTHING

    def load(self) -> None:
        """Read the file, once at the start."""
        kept = snapshot.load(self._disk, CONFIRMED_PATH, _Kept)
        if kept is not None:
            self.offset = kept.offset

    async def save(self) -> None:
        """Save the current offset; a full disk keeps the old one. Raises `StoreFailed`."""
        async with self._saving:
            if not self._closed:
                with suppress(OSError):  # The disk is full, and the next save follows soon.
                    await self._write(self._visible())

    async def lower(self, offset: int) -> None:
        """Lower the saved offset to at most `offset`, before the log is cut there.

        Consumers see the old messages until the cut. Raises `OSError` for a full disk, and
        `StoreFailed` for other errors.
        """
        async with self._saving:
            await self._write(min(offset, self.offset))

    async def close(self) -> None:
        """Save a last time. From now on the saved offset can only be lowered."""
        await self.save()
        self._closed = True

    async def _write(self, offset: int) -> None:
        if offset == self.offset:
            return
        try:
            await snapshot.save(self._disk, CONFIRMED_PATH, _Kept(offset))
        except OSError as error:
            if error.errno in NO_SPACE:
                raise
            raise StoreFailed(f"{self._disk.root}/{CONFIRMED_PATH}: {error}") from error
        self.offset = offset
