"""Handles the gRPC calls QueryRoute and QueryAssignment, which list a topic's queues.

The responses name no broker's address. For every queue they repeat the proxy's endpoints, as the
client has given them in its request. So a route is valid behind any load balancer, and does not
change when a master does.
"""

from typing import Final, final

from broker_trio.model.lite import bound_parent
from broker_trio.model.route import QueueData
from broker_trio.proxy.calls.access import CallSender
from broker_trio.proxy.calls.context import CallContext, deadline_of, read_topic, succeed
from broker_trio.proxy.calls.messages import TYPE_NUMBERS
from broker_trio.proxy.cluster.facts import TYPES, KnownTopic
from broker_trio.proxy.grpc.call import GrpcCall
from broker_trio.proxy.grpc.schema import Proto, pb
from broker_trio.proxy.status import CallRefused, StatusCode
from broker_trio.wire.access.rights import to_find_route
from broker_trio.wire.pop.headers import ANY_QUEUE

ECHOED_BYTES_MAX: Final = 2 << 10  # of the client's endpoints, which each queue repeats


@final
class RouteCalls:
    """The two calls that list queues."""

    def __init__(self, context: CallContext) -> None:
        self._context = context

    async def query_route(self, call: GrpcCall, sender: CallSender, request: Proto) -> None:
        topic = read_topic(request.topic)
        self._context.access.require(sender, to_find_route(topic))
        _check_endpoints(request)
        facts = await self._context.facts.topics.get(topic, deadline_of(call))
        response = pb.QueryRouteResponse()
        for data in facts.brokers.values():
            for queue_id in range(max(data.read_queue_nums, data.write_queue_nums)):
                _fill_queue(response.message_queues.add(), request, facts, data, queue_id)
        succeed(call, response)

    async def query_assignment(self, call: GrpcCall, sender: CallSender, request: Proto) -> None:
        """Assign all queues to every consumer. The broker's reservations keep consumers apart."""
        context = self._context
        deadline = deadline_of(call)
        names = context.authorize_consumer(sender, request.group, request.topic)
        _check_endpoints(request)
        facts = await context.facts.topics.get(names.topic, deadline)
        config = await context.facts.groups.get(names, deadline)
        # Push consumers ask every 5 s, and send a heartbeat only every 10 s.
        context.clients.seen(sender.user, sender.client_id, call, names.group)
        response = pb.QueryAssignmentResponse()
        for broker in facts.readable:
            data = facts.brokers[broker]
            by_queue = config.consume_message_orderly and bound_parent(config) is None
            for queue_id in range(data.read_queue_nums) if by_queue else [ANY_QUEUE]:
                queue = response.assignments.add().message_queue
                _fill_queue(queue, request, facts, data, queue_id)
                queue.permission = pb.Permission.READ_WRITE  # a change would restart its receives
        succeed(call, response)


def _check_endpoints(request: Proto) -> None:
    size = request.endpoints.ByteSize() + request.topic.ByteSize()
    if not request.endpoints.addresses or size > ECHOED_BYTES_MAX:
        text = f"the request must name the proxy's endpoints, in up to {ECHOED_BYTES_MAX} bytes"
        raise CallRefused(StatusCode.ILLEGAL_ACCESS_POINT, text)


def _fill_queue(
    queue: Proto, request: Proto, facts: KnownTopic, data: QueueData, queue_id: int
) -> None:
    queue.topic.CopyFrom(request.topic)
    queue.id = queue_id
    queue.broker.name = data.broker_name
    queue.broker.endpoints.CopyFrom(request.endpoints)
    queue.permission = _find_permission(data, queue_id)
    queue.accept_message_types.extend(TYPE_NUMBERS[one] for one in TYPES if facts.accepts(one))


def _find_permission(data: QueueData, queue_id: int) -> Proto:
    is_readable = data.readable and queue_id < data.read_queue_nums
    is_writable = data.writable and queue_id < data.write_queue_nums
    if is_readable:
        return pb.Permission.READ_WRITE if is_writable else pb.Permission.READ
    return pb.Permission.WRITE if is_writable else pb.Permission.NONE
