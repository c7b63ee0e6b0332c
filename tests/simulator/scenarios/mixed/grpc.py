"""Consumes through the proxies as the official gRPC clients do: simple, push or ordered push.

The simulation `mixed` runs a `GrpcMember` for each member of a group with a gRPC kind.
scenarios/proxy/ defines simple and push consumers.

A received message is reserved for a time. The client settles it by an ack, by changing that time
so that it is retried, or by making it a dead letter. This module checks nothing:
`MemberProcess.handle` reports each delivery to the simulation, and says whether the handler fails.
"""

from contextlib import suppress
from itertools import count
from typing import Final, Protocol, final

import trio

from broker_trio.proxy.grpc.schema import Proto, pb
from broker_trio.proxy.status import StatusCode
from broker_trio.sim.world import Node
from tests.simulator.scenarios.mixed.cluster import MixedCluster
from tests.simulator.scenarios.mixed.group import ModelGroup
from tests.simulator.scenarios.mixed.steps import (
    RESERVATION_S,
    RETRIES,
    RETRY_S,
    TOPIC,
    ConsumerKind,
    Handling,
)
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import CallBroken
from tests.simulator.scenarios.proxy.proxies import SimCaller

POLL_S: Final = 10.0
REQUEST_S: Final = 3.0
ASSIGNMENT_S: Final = 5.0
HEARTBEAT_S: Final = 10.0
AGAIN_S: Final = 1.0
DRAIN_S: Final = 10.0
BATCH: Final = 4
SERVED: Final = (StatusCode.OK, StatusCode.MESSAGE_NOT_FOUND)  # a receive has worked
FINAL: Final = (StatusCode.OK, StatusCode.INVALID_RECEIPT_HANDLE)  # an ack needs no repeat


class MemberProcess(Protocol):
    """The application around the client."""

    cluster: MixedCluster
    group: ModelGroup
    tag: str
    node: Node

    def note_joined(self) -> None: ...

    async def handle(self, body: bytes) -> Handling: ...


@final
class GrpcMember:
    """The client of one member, for the life of its process."""

    def __init__(self, member: MemberProcess, tasks: trio.Nursery) -> None:
        self._member = member
        self._group = member.group.name
        self._kind = member.group.kind
        self._tasks = tasks
        self._caller = SimCaller(member.cluster, member.node.name, tasks)
        self._attempts = count()
        self._in_hand = 0  # messages received and not yet settled

    async def run(self) -> None:
        """Consume until the process is asked to stop, and then finish the messages in hand."""
        self._tasks.start_soon(self._keep_settings_stream)
        self._tasks.start_soon(self._send_heartbeats)
        async with trio.open_nursery() as receivers:
            if self._kind is ConsumerKind.GRPC_SIMPLE:
                receivers.start_soon(self._receive, None, trio.CancelScope())
            else:
                receivers.start_soon(self._follow_assignment, receivers)
            await self._member.node.stopping.wait()
            receivers.cancel_scope.cancel()
        with trio.move_on_after(DRAIN_S):
            while self._in_hand:  # noqa: ASYNC110 -- a stop is rare
                await trio.sleep(0.1)
            farewell = pb.NotifyClientTerminationRequest(group={"name": self._group})
            await self._caller.succeeds("NotifyClientTermination", farewell)

    async def _keep_settings_stream(self) -> None:
        while True:
            channel = await self._caller.channel()
            with suppress(CallBroken):
                stream = channel.open("Telemetry")
                channel.send(stream, requests.consumer_settings(self._group, TOPIC))
                while await stream.next() is not None:
                    pass
            await trio.sleep(AGAIN_S)

    async def _send_heartbeats(self) -> None:
        while True:
            await trio.sleep(HEARTBEAT_S)
            await self._caller.succeeds("Heartbeat", requests.heartbeat(self._group))

    async def _follow_assignment(self, receivers: trio.Nursery) -> None:
        scopes: dict[tuple[str, int], trio.CancelScope] = {}
        while True:
            queues = await self._ask_for_queues()
            for key in [key for key in scopes if queues and key not in queues]:
                scopes.pop(key).cancel()
            for key, queue in queues.items():
                if key not in scopes:
                    scopes[key] = trio.CancelScope()
                    receivers.start_soon(self._receive, queue, scopes[key])
            await trio.sleep(ASSIGNMENT_S if scopes else AGAIN_S)

    async def _ask_for_queues(self) -> dict[tuple[str, int], Proto]:
        request = requests.assignment(self._group, TOPIC)
        try:
            (response,) = await self._caller.responses("QueryAssignment", request)
        except CallBroken:
            return {}
        queues = [assignment.message_queue for assignment in response.assignments]
        return {(queue.broker.name, queue.id): queue for queue in queues}

    async def _receive(self, queue: Proto, scope: trio.CancelScope) -> None:
        """Receive until cancelled. The first call does not long-poll, to confirm the join soon."""
        poll_s = 0.0
        attempt_id = self._make_attempt_id()
        with scope:
            while True:
                request = requests.receive(
                    self._group,
                    TOPIC,
                    poll_s=poll_s,
                    invisible_s=RESERVATION_S,
                    queue=queue,
                    count=BATCH,
                )
                request.filter_expression.expression = self._member.tag
                request.attempt_id = attempt_id
                try:
                    responses = await self._caller.responses(
                        "ReceiveMessage", request, poll_s + REQUEST_S
                    )
                except CallBroken as broken:
                    if not broken.is_late:  # the official clients keep the id only after a timeout
                        attempt_id = self._make_attempt_id()
                    await trio.sleep(AGAIN_S)
                    continue
                attempt_id = self._make_attempt_id()
                status, messages = requests.received(responses)
                self._dispatch(messages)
                if status.code in SERVED:
                    self._member.note_joined()
                    poll_s = POLL_S
                else:
                    await trio.sleep(AGAIN_S)

    def _make_attempt_id(self) -> str:
        """Return a new id for a receive, by which a broker recognises a repeated one."""
        node = self._member.node
        return f"{node.name}/{node.starts}/{next(self._attempts)}"

    def _dispatch(self, messages: list[Proto]) -> None:
        self._in_hand += len(messages)
        if self._kind is ConsumerKind.GRPC_ORDERED:
            self._tasks.start_soon(self._consume_in_order, messages)
            return
        for message in messages:
            self._tasks.start_soon(self._consume, message)

    async def _consume(self, message: Proto) -> None:
        handle = message.system_properties.receipt_handle
        handling = await self._member.handle(message.body)
        if handling is Handling.SUCCEEDS:
            await self._settle("AckMessage", requests.ack(self._group, TOPIC, handle))
        else:
            request = requests.change(self._group, TOPIC, handle, RETRY_S[handling])
            await self._settle("ChangeInvisibleDuration", request)

    async def _consume_in_order(self, messages: list[Proto]) -> None:
        """Handle messages as an ordered client does: retry locally, then request a dead letter."""
        for message in messages:
            handle = message.system_properties.receipt_handle
            for _ in range(RETRIES + 1):
                if await self._member.handle(message.body) is Handling.SUCCEEDS:
                    await self._settle("AckMessage", requests.ack(self._group, TOPIC, handle))
                    break
                await trio.sleep(AGAIN_S)
            else:
                request = requests.dead_letter(self._group, TOPIC, handle)
                await self._settle("ForwardMessageToDeadLetterQueue", request)

    async def _settle(self, method: str, request: Proto) -> None:
        while True:
            with suppress(CallBroken):
                (response,) = await self._caller.responses(method, request)
                if response.status.code in FINAL:
                    self._in_hand -= 1
                    return
            await trio.sleep(AGAIN_S)
