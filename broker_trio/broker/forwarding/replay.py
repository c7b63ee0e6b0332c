"""Handles the requests that were queued here or forwarded by the other replica.

A request from a socket reaches its handler through broker/pipeline.py. These requests come from
elsewhere: they have waited during a change of master, or a slave has relayed them for a client with
an old route. To *replay* one is to call its ordinary handler now.

A handler returns a `Response`, or `Parked` if something else will respond later, or an async
function (`Later`) that produces the response. It raises `MustForward` if this replica may not
write, and the request is then queued again.
"""

from collections.abc import Iterable
from typing import Any, final

import trio

from broker_trio.access.gate import AccessGate
from broker_trio.broker.forwarding.router import RoleRouter
from broker_trio.broker.pair.acks import MustForward
from broker_trio.broker.produce.send import Send
from broker_trio.broker.role import BrokerRole
from broker_trio.remoting.dispatch import (
    Dispatcher,
    Later,
    Parked,
    Request,
    Response,
    Route,
    respond_later,
)
from broker_trio.store.store import Store


@final
class SendReplay(Dispatcher):
    """Dispatches queued and forwarded requests, as the pipeline does those from a socket."""

    def __init__(
        self,
        routes: Iterable[Route[Any]],
        gate: AccessGate | None,
        *,
        router: RoleRouter,
        role: BrokerRole,
        send: Send,
        store: Store,
    ) -> None:
        """`routes` are only those of the requests that may be forwarded."""
        super().__init__(routes)  # Rights were checked already, here or at the other replica.
        self._access_gate = gate
        self._router = router
        self._role = role
        self._send = send
        self._store = store
        self._nursery: trio.Nursery

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Host the tasks of handlers that must wait, as for a read of the log, until cancelled."""
        async with trio.open_nursery() as self._nursery:
            task_status.started()
            await trio.sleep_forever()

    def replay_requests(self, requests: Iterable[Request]) -> None:
        """Handle the requests in their order, and write the log. Raises `StoreFailed`."""
        for request in requests:
            result = self.dispatch(request)
            self._send.session_closed(request.session)  # The client's address must not stay cached.
            if isinstance(result, Response):
                request.respond(result)
            elif not isinstance(result, Parked):
                self._nursery.start_soon(respond_later, request, result)
        self._store.write_out()

    def handle_request(
        self, request: Request, route: Route[Any], header: Any
    ) -> Response | Parked | Later:
        if self._access_gate is not None and request.caller is None:
            self._access_gate.identify_forwarded(request)
        try:
            return self._router.call_handler(request, route, header)
        except MustForward:
            return self._role.queue_for_forwarding(request)
