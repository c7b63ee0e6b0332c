"""Waits for many sockets to become readable, without a task for each."""

import select
from typing import Final, Generic, TypeVar, final

import trio

T = TypeVar("T")
HAS_LOBBY: Final = hasattr(select, "epoll")


@final
class Lobby(Generic[T]):
    """Holds an item for each descriptor, which must stay open until its item is taken out."""

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._items: dict[int, T] = {}

    def add(self, descriptor: int, item: T) -> None:
        self._epoll.register(descriptor, select.EPOLLIN)
        self._items[descriptor] = item

    def take(self, descriptor: int) -> T:
        self._epoll.unregister(descriptor)
        return self._items.pop(descriptor)

    async def take_readable(self) -> T:
        """The item whose socket has had bytes, or an end, for the longest time."""
        while True:
            await trio.lowlevel.wait_readable(self._epoll)
            for descriptor, _ in self._epoll.poll(0, 1):
                return self.take(descriptor)

    def close(self) -> None:
        self._epoll.close()
