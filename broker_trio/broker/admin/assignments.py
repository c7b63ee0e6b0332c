"""Handles the requests by which Java's push consumers learn whether to pull or pop, and where.

A consumer asks only if it does not rebalance by itself (`clientRebalance = false`). It asks any one
broker of the topic for its queues on all of them, so the broker needs the topic's route.
"""

from functools import partial
from typing import Any, Final, final

from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.route_lookup import RouteLookup
from broker_trio.broker.tables.groups import BrokerGroups, no_group
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.names import is_retry
from broker_trio.model.route import MessageQueue
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.wire.access.rights import GET_CLUSTER, SUB, UPDATE, by_handler, on_group, on_topic
from broker_trio.wire.bodies.coding.codec import decode_request, encode_body
from broker_trio.wire.bodies.heartbeat import MESSAGE_MODELS
from broker_trio.wire.enums import constant
from broker_trio.wire.pop.bodies import (
    POP,
    PULL,
    QueryAssignment,
    QueueAssignment,
    QueueAssignments,
    RequestMode,
)
from broker_trio.wire.pop.headers import ANY_QUEUE

ROUTE_S: Final = 2.0  # for all nameservers together; the client waits 3 s
STRATEGIES: Final = ("AVG", "AVG_BY_CIRCLE")


def share_of(
    queues: list[MessageQueue], index: int, members: int, strategy: str
) -> list[MessageQueue]:
    """The queues of the member at `index`, as a client with this strategy computes them."""
    if strategy == "AVG_BY_CIRCLE":
        return queues[index::members]
    each, more = divmod(len(queues), members)
    begin = index * each + min(index, more)
    return queues[begin : begin + each + (index < more)]


def assigned(
    queues: list[MessageQueue], members: list[str], asked: QueryAssignment, mode: RequestMode
) -> list[MessageQueue] | None:
    """Return the queues of the member that asks. None makes it keep those that it has.

    A member's *share* is its part of the queues by the client's strategy. Under pop, the group's
    `pop_share_queue_num` says of how many following members it gets the shares too. The first case
    that applies decides:

        the group broadcasts                        all queues
        an unknown strategy, or no known member     None
        pop, and that number is 0 or less, or       `ANY_QUEUE` of each broker, which pops from
        covers all other members                    all of that broker's queues
        the client is not a member yet              no queue
        pop, with more members than queues          one queue, which other members may get too
        otherwise                                   its share, under pop with the following ones
    """
    if constant(asked.message_model, MESSAGE_MODELS) == "BROADCASTING":
        return queues
    if asked.strategy_name not in STRATEGIES or not members:
        return None
    shared = mode.pop_share_queue_num if mode.mode == POP else 0
    if mode.mode == POP and not 0 < shared < len(members) - 1:
        return sorted({MessageQueue(one.topic, one.broker_name, ANY_QUEUE) for one in queues})
    if asked.client_id not in members:
        return []
    index = members.index(asked.client_id)
    count = len(members)
    if mode.mode == POP and count > len(queues):
        return [queues[index % len(queues)]]
    shares = (
        share_of(queues, (index + n) % count, count, asked.strategy_name) for n in range(shared + 1)
    )
    return [queue for share in shares for queue in share]


@final
class AssignmentRequests:
    """Handles QUERY_ASSIGNMENT and the requests about request modes."""

    def __init__(
        self,
        topics: BrokerTopics,
        groups: BrokerGroups,
        sessions: Sessions,
        lookup: RouteLookup,
    ) -> None:
        self._modes = groups.modes
        self._topics = topics
        self._groups = groups
        self._sessions = sessions
        self._lookup = lookup

    def routes(self) -> tuple[Route[Any], ...]:
        code = RequestCode
        return (
            Route(
                code.QUERY_ASSIGNMENT, None, self.query,
                by_handler("`Sub` on the topic and the group"), "reads", processor="offset",
            ),
            Route(
                code.SET_MESSAGE_REQUEST_MODE, None, self.set_mode,
                by_handler("`Update` on the topic and the group"), "changes",
            ),
            Route(code.GET_ALL_MESSAGE_REQUEST_MODE, None, self.all_modes, GET_CLUSTER, "reads"),
        )  # fmt: skip

    def query(self, request: Request, _header: None) -> Later:
        """QUERY_ASSIGNMENT (400): a member's queues, and whether it pulls or pops them."""
        asked = decode_request(request.command.body, request.command.serialize, QueryAssignment)
        request.require(on_topic(SUB, asked.topic), on_group(SUB, asked.consumer_group))
        return partial(self._query, request, asked)

    async def _query(self, request: Request, asked: QueryAssignment) -> Response:
        queues = await self._queues(asked.topic) if self._topics.get(asked.topic) else []
        mode = self._modes.get(asked.topic, asked.consumer_group)
        members = sorted(self._sessions.rebalancing_members(asked.consumer_group))
        own = assigned(queues, members, asked, mode) if queues else None
        body = QueueAssignments(
            None if own is None else [QueueAssignment(q, mode.mode) for q in own]
        )
        return Response(body=encode_body(body, request.command.serialize))

    async def _queues(self, topic: str) -> list[MessageQueue]:
        """The readable queues of all brokers; none if no nameserver knows them."""
        route = await self._lookup.find(topic, ROUTE_S)
        if route is None:
            return []
        return sorted(
            MessageQueue(topic, data.broker_name, queue_id)
            for data in route.queue_datas
            if data.readable
            for queue_id in range(min(data.read_queue_nums, self._topics.queues_max))
        )

    def set_mode(self, request: Request, _header: None) -> Response:
        """SET_MESSAGE_REQUEST_MODE (401): whether a group pulls or pops a topic."""
        mode = decode_request(request.command.body, request.command.serialize, RequestMode)
        request.require(on_topic(UPDATE, mode.topic), on_group(UPDATE, mode.consumer_group))
        if is_retry(mode.topic):
            raise Refused(ResponseCode.NO_PERMISSION, "a retry topic is always pulled")
        self._topics.require(mode.topic)
        if self._groups.get(mode.consumer_group) is None:
            raise no_group(mode.consumer_group)
        if mode.mode not in {PULL, POP} or abs(mode.pop_share_queue_num) >= 2**31:
            text = f"mode {mode.mode[:20]!r} with {mode.pop_share_queue_num} shared queues"
            raise Refused(ResponseCode.INVALID_PARAMETER, f"{text}, allowed PULL or POP")
        before = self._modes.get(mode.topic, mode.consumer_group)
        self._modes.put(mode)
        subject = f"Group:{mode.consumer_group}"
        request.notes.action = f"set the request mode of Topic:{mode.topic} {subject}"
        request.notes.compare(subject, before=before, after=mode)
        return Response()

    def all_modes(self, request: Request, _header: None) -> Response:
        """GET_ALL_MESSAGE_REQUEST_MODE (402): list which groups pop which topics."""
        return Response(body=encode_body(self._modes.whole(), request.command.serialize))
