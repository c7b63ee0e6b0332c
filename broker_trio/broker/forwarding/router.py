"""Decides by the replica's role whether a request is handled here, refused or forwarded.

Each route's `effect` says what its request does. On a slave, or while the roles change:

    "changes"       changes topics, groups or offsets: refused
    "commits"       commits an offset: handled here, and the offset is forwarded
    "coordinates"   locks a queue or asks for an offset: forwarded, so that all consumers agree

A request that reads the log before it appends, such as a consumer's send-back, is queued like a
send. Its handler raises `MustForward` if this replica has lost the right to write during the read.

Sends and pulls from a socket do not come here, because broker/pipeline.py calls their handlers.
"""

from functools import partial
from typing import Any, final

from broker_trio.broker.forwarding.consumers import ConsumerForwarder
from broker_trio.broker.forwarding.forwarder import READ_BEFORE_ADMISSION, SendForwarder
from broker_trio.broker.pair.acks import MustForward
from broker_trio.broker.role import BrokerRole
from broker_trio.remoting.dispatch import Later, Parked, Request, Response, Route


@final
class RoleRouter:
    """Calls the handlers of one broker. On a single broker it does nothing else."""

    def __init__(
        self, role: BrokerRole, sends: SendForwarder | None, consumers: ConsumerForwarder | None
    ) -> None:
        """`consumers` exists in every pair, and `sends` under automatic failover."""
        self._role = role
        self._sends = sends
        self._consumers = consumers

    def call_handler(
        self, request: Request, route: Route[Any], header: Any
    ) -> Response | Parked | Later:
        """Call the route's handler if the role allows it. Raises `Refused` and `MustForward`."""
        replica = self._role.replica
        if replica is None:  # A single broker handles everything itself.
            return route.handle(request, header)
        if route.effect == "changes":
            # A master gets None, and a slave raises `Refused`. But a slave feigns success for a
            # topic's deletion by Apache's tools, which send it to the master too.
            response = replica.intercept_change(request)
            if response is not None:
                return response
        elif self._consumers is not None and route.effect == "coordinates":
            if self._consumers.must_queue():
                return self._consumers.queue_request(request)
            # This is the master, or a slave that cannot forward and so responds itself. That slave
            # refuses a lock if its master exists and only is not reached.
            self._consumers.check_local_handling(request)
        elif self._consumers is not None and route.effect == "commits":
            result = route.handle(request, header)
            self._consumers.forward_commit(request, header)
            return result
        elif self._sends is not None and route.code in READ_BEFORE_ADMISSION:
            return _call_reading_handler(self._sends, request, route, header)
        return route.handle(request, header)


def _call_reading_handler(
    sends: SendForwarder, request: Request, route: Route[Any], header: Any
) -> Response | Parked | Later:
    """Call a handler whose task asks for admission only after it has read from the log."""
    if not sends.stores_directly():
        return sends.queue_request(request)
    result = route.handle(request, header)
    if isinstance(result, Response | Parked):
        return result
    return partial(_finish_or_forward, sends, request, result)


async def _finish_or_forward(
    sends: SendForwarder, request: Request, later: Later
) -> Response | Parked:
    try:
        return await later()
    except MustForward:  # The role changed during the read.
        return sends.queue_request(request)
