"""Runs the ordinary handlers for sends that do not come straight from a socket read."""

from collections.abc import Iterable
from typing import final

import trio

from broker_trio.broker.produce.send import Send
from broker_trio.remoting.dispatch import Dispatcher, Later, Parked, Request, Response, settle
from broker_trio.store.store import Store


@final
class SendReplay:
    """Does for such sends what a connection does for those that it reads."""

    def __init__(self, dispatcher: Dispatcher, send: Send, store: Store) -> None:
        """`dispatcher` has only the routes of the requests that may be forwarded."""
        self._dispatcher, self._send, self._store = dispatcher, send, store
        self._nursery: trio.Nursery

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Host the tasks that read the originals of messages sent back, until cancelled."""
        async with trio.open_nursery() as self._nursery:
            task_status.started()
            await trio.sleep_forever()

    def handle(self, requests: Iterable[Request]) -> None:
        """Handle the sends in their order. Raises `StoreFailed`."""
        for request in requests:
            result = self._dispatcher.dispatch(request)
            self._send.session_closed(request.session)  # else its address may stay cached
            if isinstance(result, Response):
                request.answer(result)
            elif not isinstance(result, Parked):
                self._nursery.start_soon(_finish, request, result)
        self._store.write_out()


async def _finish(request: Request, later: Later) -> None:
    result = await settle(later)
    if isinstance(result, Response):
        request.answer(result)
