"""Sends the responses of all connections of a server at the end of a loop iteration.

    connection 1: requests ──┐
    connection 2: requests ──┼─▶ flush ─▶ finish_iteration: one write of the log, and then
    fsync or ack: responses ─┘                              one send for each connection

A connection that has queued responses registers with `add_sender`. `flush` then makes one system
call for each connection, however many responses it has.

No response leaves while the server has unwritten data, so an acknowledged message is at least in
the page cache. The broker's `finish_iteration` is in broker/pipeline.py.
"""

from collections.abc import Callable
from typing import Protocol, final

import trio


class IterationSteps(Protocol):
    """The part of a `Dispatcher` that runs once for all requests of a loop iteration."""

    def has_unwritten(self) -> bool: ...

    def finish_iteration(self) -> None: ...


@final
class Outgoing:
    """Knows which connections have responses to send. One task sends for all, and never waits."""

    def __init__(self, steps: IterationSteps) -> None:
        self._steps = steps
        self._senders: list[Callable[[], None]] = []
        self._flush_wanted = trio.Event()
        self._running = trio.Lock()
        self.is_flush_coming = False
        """A caller that will call `flush` before it awaits sets this, so the task is not woken."""

    def add_sender(self, send: Callable[[], None]) -> None:
        """Call `send` once, in the next loop iteration at the latest."""
        self._senders.append(send)
        if not self.is_flush_coming:
            self._flush_wanted.set()

    def wake_if_unwritten(self) -> None:
        """Wake the task if requests have left data to write, even if none has a response yet."""
        if not self.is_flush_coming and self._steps.has_unwritten():
            self._flush_wanted.set()

    def flush(self) -> None:
        """Finish the iteration and send all responses now.

        Finishing may produce further responses, such as those of held pulls, so this is a loop.
        """
        while True:
            if self._steps.has_unwritten():
                self._steps.finish_iteration()
            elif self._senders:
                self.send_responses()
            else:
                break
        self.is_flush_coming = False

    def flush_after(self, step: Callable[[], None]) -> None:
        """Take a step that may produce responses, and send them without waking the task."""
        self.is_flush_coming = True
        step()
        self.flush()

    def send_if_written(self) -> None:
        """Send the queued responses ahead of the next flush, unless they must wait for a write."""
        if not self._steps.has_unwritten():
            self.send_responses()

    def send_responses(self) -> None:
        """Send the queued responses, with one system call for each connection."""
        senders = self._senders
        self._senders = []
        for send in senders:
            send()

    async def run(self) -> None:
        """Flush whenever there is work, until cancelled.

        Each listener of a server calls this. One call runs, and the others wait to replace it.
        """
        async with self._running:
            while True:
                await self._flush_wanted.wait()
                self.flush()
                self._flush_wanted = trio.Event()
