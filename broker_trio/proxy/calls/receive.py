"""Handles ReceiveMessage: pops at the masters until there are messages, or the time is up.

    pop at each master ─▶ messages? ─▶ respond (delivery.py)
            ▲                └─ no ─▶ wait at all masters ─▶ time is up: 40401
            └── at the one that has a message ◀──┘

A push consumer receives from the broker that it names. A simple consumer names one queue after the
other, and would wait at an empty one while another has messages, so it receives from all.
"""

from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Final, final

import trio

from broker_trio.client.routes.calls import answered
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.proxy.calls.access import CallSender
from broker_trio.proxy.calls.context import CallContext, deadline_of, read_filter
from broker_trio.proxy.calls.delivery import MessageDelivery, make_handle
from broker_trio.proxy.calls.leases import GIVE_BACK_S, INVISIBLE_MS_MAX, give_back
from broker_trio.proxy.cluster.arrivals import MessageArrivals, PopTarget
from broker_trio.proxy.cluster.clients import DELIVERED_S, KnownClient
from broker_trio.proxy.cluster.facts import GroupAndTopic
from broker_trio.proxy.cluster.masters import SEARCH_S, MasterAway
from broker_trio.proxy.grpc.call import GrpcCall
from broker_trio.proxy.grpc.schema import Proto, milliseconds, pb
from broker_trio.proxy.status import CallRefused, StatusCode, refusal_of
from broker_trio.runtime.seams import Clock
from broker_trio.wire.access.rights import SUB, on_group, on_topic
from broker_trio.wire.pop.handles import PoppedMessage, popped_messages
from broker_trio.wire.pop.headers import (
    ANY_QUEUE,
    FROM_LAST,
    POP_COUNT_MAX,
    PopMessageRequestHeader,
    PopMessageResponseHeader,
)

INVISIBLE_MS_MIN: Final = 1_000
HELD_MS: Final = 60_000  # of a push consumer's message, until the proxy has named that consumer
POLL_S_MAX: Final = 600.0
REQUEST_S: Final = 3.0  # a client's deadline is its poll time plus this
BEFORE_DEADLINE_S: Final = 0.5
POP_S: Final = 3.0
FALSE_WAKE_UP_S: Final = 0.02  # the pause after a wake-up without a message
ATTEMPT_ID_CHARS_MAX: Final = 128
BROKER_NAME_CHARS_MAX: Final = 255
NOT_DURABLE: Final = frozenset(
    {
        ResponseCode.FLUSH_DISK_TIMEOUT,
        ResponseCode.SLAVE_NOT_AVAILABLE,
        ResponseCode.FLUSH_SLAVE_TIMEOUT,
    }
)


@dataclass(slots=True)
class OpenReceive:
    """One ReceiveMessage call, while it looks for messages."""

    call: GrpcCall
    sender: CallSender
    brokers: list[str]
    header: PopMessageRequestHeader
    target: PopTarget
    until: float
    maybe_leased: set[str] = field(default_factory=set)
    """The brokers whose last pop got no response. They may have leased messages to this call."""


@final
class ReceiveCalls:
    """The receives of one worker."""

    def __init__(self, context: CallContext, clock: Clock) -> None:
        self._context = context
        self._clock = clock
        self._delivery = MessageDelivery(context, clock)
        self._turns = count()
        self.arrivals = MessageArrivals(context.masters, context.tasks)

    async def receive(self, call: GrpcCall, sender: CallSender, request: Proto) -> None:
        context = self._context
        deadline = deadline_of(call)
        is_push = request.auto_renew
        names = context.authorize_consumer(sender, request.group, request.message_queue.topic)
        wanted = read_filter(request.filter_expression)
        invisible_ms = _read_invisible_ms(request)
        brokers = await self._choose_brokers(request, names.topic, deadline)
        config = await context.facts.groups.get(names, deadline)
        client = context.clients.seen(sender.user, sender.client_id, call, names.group)
        context.clients.subscribe(client, names.topic, wanted.kind, wanted.expression)

        is_ordered = config.consume_message_orderly
        queue_id = max(request.message_queue.id, ANY_QUEUE) if is_push and is_ordered else ANY_QUEUE
        header = PopMessageRequestHeader(
            consumer_group=names.group,
            topic=names.topic,
            queue_id=queue_id,
            max_msg_nums=min(max(request.batch_size, 1), POP_COUNT_MAX),
            invisible_time=invisible_ms,
            poll_time=0,
            born_time=0,
            init_mode=FROM_LAST,
            exp_type=wanted.kind,
            exp=wanted.expression,
            order=is_ordered,
            attempt_id=self._choose_attempt_id(call, request, client) if is_push else None,
            holder=client.id if is_push else None,
        )
        target = PopTarget(names.group, names.topic, queue_id, is_ordered)
        until = call.began + _read_poll_s(call, request, client)
        receive = OpenReceive(call, sender, brokers, header, target, until)

        client.receives += 1
        try:
            popped = await self._pop_until_found(receive)
        finally:
            context.clients.end_receive(client, is_cut=call.is_lost)
            if is_push and receive.maybe_leased:
                context.tasks.run(self._reclaim, brokers[0], header)
        if not popped:
            context.masters.require_any(brokers)
            status = pb.Status(code=StatusCode.MESSAGE_NOT_FOUND, message="no new message")
            call.finish(str(status.code), pb.ReceiveMessageResponse(status=status))
            return
        if is_push:
            client.keep_for(DELIVERED_S)
        self._delivery.respond(call, names, config, popped, invisible_ms, is_push=is_push)

    async def _choose_brokers(self, request: Proto, topic: str, deadline: float) -> list[str]:
        """The broker that a push consumer names. For others all, each time from another on."""
        facts = self._context.facts
        if request.auto_renew:
            name = request.message_queue.broker.name[:BROKER_NAME_CHARS_MAX]
            await facts.require_broker(topic, name, StatusCode.TOPIC_NOT_FOUND, deadline)
            return [name]
        readable = (await facts.topics.get(topic, deadline)).readable
        if not readable:
            raise CallRefused(StatusCode.FORBIDDEN, f"no broker allows reading topic {topic}")
        first = next(self._turns) % len(readable)
        return readable[first:] + readable[:first]

    def _choose_attempt_id(self, call: GrpcCall, request: Proto, client: KnownClient) -> str:
        """The id with which a repeated pop gets the same messages. Not every client sends one."""
        attempt_id = request.attempt_id or f"{self._clock.wall_ms()} {call.stream_id} {client.id}"
        return attempt_id[:ATTEMPT_ID_CHARS_MAX]

    async def _pop_until_found(self, receive: OpenReceive) -> list[PoppedMessage]:
        """The first messages that any broker has. None if the time is up, or the call is lost."""
        call = receive.call
        target = receive.target
        brokers = receive.brokers
        is_first_round = True
        while True:
            popped = await self._pop_at_any(receive, brokers)
            if popped:
                return popped
            if receive.maybe_leased:
                await trio.sleep(SEARCH_S)
            elif not is_first_round:
                await trio.sleep(FALSE_WAKE_UP_S)
            is_first_round = False
            if call.is_lost or self.arrivals.is_stopping or trio.current_time() >= receive.until:
                return []
            if receive.maybe_leased:
                brokers = receive.brokers  # no notification comes for messages that are leased
            else:
                brokers = await self.arrivals.wait(call, receive.brokers, target, receive.until)
            if not brokers or call.is_lost:
                return []
            if not receive.sender.may(on_topic(SUB, target.topic), on_group(SUB, target.group)):
                raise CallRefused(StatusCode.FORBIDDEN, "the account has lost its right meanwhile")

    async def _pop_at_any(self, receive: OpenReceive, brokers: list[str]) -> list[PoppedMessage]:
        """Pop at one broker after the other, and return the first messages."""
        for broker in brokers:
            try:
                popped = await self._pop(broker, receive.header)
            except MasterAway as error:
                if error.is_unknown:
                    receive.maybe_leased.add(broker)
                continue
            receive.maybe_leased.discard(broker)
            if popped:
                return popped
        return []

    async def _pop(self, broker: str, header: PopMessageRequestHeader) -> list[PoppedMessage]:
        """Pop once, without waiting. Raises `MasterAway`, or `CallRefused`."""
        deadline = trio.current_time() + POP_S
        masters = self._context.masters
        response = await masters.attempt(broker, RequestCode.POP_MESSAGE, header, deadline)
        if response.code == ResponseCode.POLLING_TIMEOUT:
            return []
        if response.code in NOT_DURABLE:
            raise MasterAway(broker, response.remark or "the pop is not durable", is_unknown=True)
        if response.code:
            raise refusal_of(broker, response)
        return popped_messages(answered(response, PopMessageResponseHeader), response.body, broker)

    async def _reclaim(self, broker: str, header: PopMessageRequestHeader) -> None:
        """Give back what a pop without a response has leased, or its holder keeps it for hours."""
        context = self._context
        deadline = trio.current_time() + GIVE_BACK_S
        # If this fails too, the leases run out, because a new connection confirms no old lease.
        with suppress(CallRefused, RemoteProtocolError):
            popped = await context.masters.retry(partial(self._pop, broker, header), deadline)
            handles = [make_handle(one, is_push=True) for one in popped]
            await give_back(context, GroupAndTopic(header.consumer_group, header.topic), handles)


def _read_invisible_ms(request: Proto) -> int:
    if request.auto_renew:
        return HELD_MS
    value_ms = milliseconds(request.invisible_duration)
    if not INVISIBLE_MS_MIN <= value_ms <= INVISIBLE_MS_MAX:
        text = f"the invisible duration is {value_ms} ms, allowed are 1 s to 12 h"
        raise CallRefused(StatusCode.ILLEGAL_INVISIBLE_TIME, text)
    return value_ms


def _read_poll_s(call: GrpcCall, request: Proto, client: KnownClient) -> float:
    """How long the call may wait for a message.

    Go's simple consumer names that time only in its settings, which a new proxy may not have.
    """
    if request.HasField("long_polling_timeout"):
        poll_s = milliseconds(request.long_polling_timeout) / 1_000
    elif client.poll_s is not None:
        poll_s = client.poll_s
    else:
        poll_s = call.timeout_s() - REQUEST_S
    return min(poll_s, POLL_S_MAX, call.timeout_s(POLL_S_MAX) - BEFORE_DEADLINE_S)
