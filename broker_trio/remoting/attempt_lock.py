"""Lets one of many callers do what all of them need, such as connecting; uses AnyIO.

The holder of the lock makes the attempt, and the others wait for its result. `RemotingClient`
connects under such a lock, and the client's route cache asks the nameservers under one.

An attempt ends at its caller's deadline. A plain lock would then go to the oldest waiter, whose own
deadline comes next. With 200 calls a second, every further attempt would get 5 ms, and none would
succeed while the calls keep coming. So the waiter with the most time left makes the next attempt.
"""

from types import TracebackType
from typing import final

import anyio


@final
class AttemptLock:
    """A lock that serves its callers in order, unless its holder was cancelled."""

    def __init__(self) -> None:
        self._lock = anyio.Lock()
        self._deadlines: dict[object, float] = {}  # The deadline of each waiter.
        self._successor: object = None

    @property
    def is_idle(self) -> bool:
        return not self._deadlines and not self._lock.locked()

    async def __aenter__(self) -> None:
        waiter = object()
        self._deadlines[waiter] = anyio.current_effective_deadline()
        try:
            await self._lock.acquire()
            # While another waiter is the successor, pass the lock on and queue up again.
            while self._successor in self._deadlines and self._successor is not waiter:
                self._lock.release()
                await self._lock.acquire()
        finally:
            del self._deadlines[waiter]

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if isinstance(error, anyio.get_cancelled_exc_class()):
            self._successor = max(self._deadlines, key=self._deadlines.__getitem__, default=None)
        self._lock.release()
