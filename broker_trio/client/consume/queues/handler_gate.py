"""Lets `CrashGuard` run one message alone, by pausing all subscriptions of a client.

A message that may have killed an earlier process runs alone, so that another crash can be blamed on
it. The client has one gate. `CrashGuard` closes it by setting `holder`, waits until it `is_idle`,
runs the message, and opens it with `release`.
"""

from collections.abc import Sized
from typing import final

import anyio


@final
class HandlerGate:
    """While it has a `holder`, the subscriptions hand out no other message."""

    def __init__(self) -> None:
        self.holder: object | None = None
        self._in_flight: dict[int, Sized] = {}  # the messages of each subscription
        self._news: anyio.Event | None = None

    def watch(self, in_flight: Sized) -> None:
        self._in_flight[id(in_flight)] = in_flight

    def forget(self, in_flight: Sized) -> None:
        self._in_flight.pop(id(in_flight), None)
        self.notify()

    @property
    def is_idle(self) -> bool:
        """Whether no handler has a message."""
        return not any(len(messages) for messages in self._in_flight.values())

    def release(self, holder: object) -> None:
        if self.holder is holder:
            self.holder = None
            self.notify()

    def notify(self) -> None:
        if self._news is not None:
            self._news.set()
            self._news = None

    async def wait(self) -> None:
        """Wait for the next `notify`."""
        if self._news is None:
            self._news = anyio.Event()
        await self._news.wait()
