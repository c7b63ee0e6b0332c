"""Reads a server's ready sockets in one task step, at most `READS_MAX` per loop iteration.

With a task for each socket, Trio runs all that are ready in one iteration, however many they are,
and scheduling a task costs more than handling the send that it reads. So the sockets are in an
epoll of their own, for which one task waits. The kernel reports them round-robin, so none starves.

Each connection's task calls `feed` with a callback, and sleeps while `run` passes the connection's
bytes to that callback.

This needs real sockets. A stream without one, such as a simulated stream, is read by its own task,
and so is every stream on a system without epoll.
"""

import select
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, Protocol, final

import trio

READS_MAX: Final = 256
EXTRA_READS_MAX: Final = 16
"""Further reads of an iteration, for sockets that had much to read.

With one read each, a backlog would be read hardly faster than it is handled.
"""
WAKES_MAX: Final = 8  # tasks woken per iteration; closing a connection costs dozens of reads

Take = Callable[[bytes], bool]
"""Receives the bytes of a read, and returns whether it wants more."""


class PolledStream(Protocol):
    """A stream on a socket."""

    descriptor: int  # -1 if the stream has no socket

    def receive_nowait(self, max_bytes: int) -> bytes | None:
        """Read without waiting: None if nothing has arrived, b"" at the end of the stream.

        Raises `BrokenResourceError`.
        """
        ...


class ReadSteps(Protocol):
    """Is called around the reads of each loop iteration."""

    def before_reads(self) -> None: ...

    def after_reads(self) -> None: ...


@dataclass(slots=True)
class _Feed:
    descriptor: int
    stream: PolledStream
    max_bytes: int
    take: Take
    is_open: bool = True
    stopped: trio.Event = field(default_factory=trio.Event)


@final
class SocketReads:
    """Reads the streams of one server."""

    def __init__(self, steps: ReadSteps) -> None:
        self._steps = steps
        self._feeds: dict[int, _Feed] = {}  # The key is the socket's descriptor.
        self._stopped: deque[_Feed] = deque()  # finished feeds whose tasks are not yet woken
        self._epoll: Any = None  # `select.epoll` exists only on Linux
        self._has_epoll = trio.Event()
        self._running = trio.Lock()

    async def feed(self, stream: Any, max_bytes: int, take: Take) -> bool:
        """Pass reads to `take` while it wants them. Return False if the stream ended or broke."""
        descriptor = getattr(stream, "descriptor", -1)
        if descriptor < 0 or not hasattr(select, "epoll"):
            return await _feed_by_task(stream, max_bytes, take)
        feed = _Feed(descriptor, stream, max_bytes, take)
        # TLS may have decrypted bytes, of which the kernel knows nothing.
        stopped = _read([feed], extra_reads=0)
        if stopped:
            await trio.lowlevel.checkpoint()
            return feed.is_open
        if self._epoll is None:
            self._epoll = select.epoll()
            self._has_epoll.set()
        self._epoll.register(descriptor, select.EPOLLIN)
        self._feeds[descriptor] = feed
        try:
            await feed.stopped.wait()
        finally:
            if descriptor in self._feeds:
                self._unregister(descriptor)
            self._close_if_unused()
        return feed.is_open

    async def run(self) -> None:
        """Read until cancelled. If several tasks call this, one reads and the others wait."""
        try:
            async with self._running:
                await self._has_epoll.wait()
                descriptor = self._epoll.fileno()
                while True:
                    if self._stopped:
                        await trio.lowlevel.checkpoint()
                    else:
                        await trio.lowlevel.wait_readable(descriptor)
                    self._read_ready()
        finally:
            self._close_if_unused()

    def _read_ready(self) -> None:
        self._steps.before_reads()
        ready = [self._feeds[descriptor] for descriptor, _ in self._epoll.poll(0, READS_MAX)]
        for feed in _read(ready, EXTRA_READS_MAX):
            self._unregister(feed.descriptor)
            self._stopped.append(feed)
        self._steps.after_reads()
        if self._stopped:
            for _ in range(min(len(self._stopped), WAKES_MAX)):
                self._stopped.popleft().stopped.set()

    def _unregister(self, descriptor: int) -> None:
        del self._feeds[descriptor]
        self._epoll.unregister(descriptor)

    def _close_if_unused(self) -> None:
        if self._epoll is not None and not self._feeds and not self._running.locked():
            trio.lowlevel.notify_closing(self._epoll.fileno())
            self._epoll.close()
            self._epoll = None
            self._has_epoll = trio.Event()


def _read(feeds: list[_Feed], extra_reads: int) -> list[_Feed]:
    """Pass the bytes that have arrived to each feed, and return the feeds that read no further."""
    stopped = []
    for feed in feeds:
        try:
            data = feed.stream.receive_nowait(feed.max_bytes)
        except trio.BrokenResourceError:
            data = b""
        if data is None:
            continue
        if not data or not feed.take(data):
            feed.is_open = bool(data)
            stopped.append(feed)
        elif 2 * len(data) >= feed.max_bytes and extra_reads:
            extra_reads -= 1
            feeds.append(feed)  # This loop comes to it again.
    return stopped


async def _feed_by_task(stream: trio.abc.Stream, max_bytes: int, take: Take) -> bool:
    try:
        while data := await stream.receive_some(max_bytes):
            if not take(bytes(data)):
                return True
    except trio.BrokenResourceError:
        return False
    return False
