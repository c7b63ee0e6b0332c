"""Ends each iteration of the event loop for all connections of a listener together.

    connection 1: requests ─┐
    connection 2: requests ─┼─▶ batch_done ─▶ one send for each connection ─▶ batch_sent
    a flush, an ack: answers ┘   (one write)                                   (dispatch)

No answer leaves before `batch_done` has run, so that a stored message is in the page cache first.
`batch_sent` does the work that no answer depends on. It may give further answers, to held pulls.
"""

from collections.abc import Callable
from typing import NamedTuple, final

import trio


class BatchHooks(NamedTuple):
    """What a server does once for all requests of a loop iteration."""

    is_due: Callable[[], bool] = lambda: False  # whether requests have left work for the others
    done: Callable[[], None] = lambda: None
    sent: Callable[[], None] = lambda: None


@final
class Outgoing:
    """The connections that have answers to send. One task sends for all, and never waits."""

    def __init__(self, batch: BatchHooks) -> None:
        self._batch = batch
        self._senders: list[Callable[[], None]] = []
        self._wanted = trio.Event()
        self.is_flush_coming = False
        """Set by a caller that calls `flush` before it awaits; the task then sleeps on."""

    def add(self, send: Callable[[], None]) -> None:
        """Call `send` once, in the next loop iteration at the latest."""
        self._senders.append(send)
        if not self.is_flush_coming:
            self._wanted.set()

    def handled(self) -> None:
        """Note that requests were handled, whether they have answers yet or not."""
        if not self.is_flush_coming and self._batch.is_due():
            self._wanted.set()

    def flush(self) -> None:
        """Finish the batch and send all answers now."""
        batch = self._batch
        while (is_due := batch.is_due()) or self._senders:
            if is_due:
                batch.done()
            senders, self._senders = self._senders, []
            for send in senders:
                send()
            if is_due:
                batch.sent()
        self.is_flush_coming = False

    async def run(self) -> None:
        """Flush whenever there is work, until cancelled."""
        while True:
            await self._wanted.wait()
            self.flush()
            self._wanted = trio.Event()
