"""Passes each gRPC call of MessagingService to its handler, and turns a refusal into its response.

`GrpcConnection` calls `open` when a call's headers arrive, and `request` for each complete message.
A handler gets the call, its sender and the request. It finishes the call or raises `CallRefused`. A
coroutine runs in a task; a plain function runs at once, while the connection's bytes are decoded.

`open` also sets the call's tenant.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from inspect import iscoroutinefunction
from typing import Any, Final, NamedTuple, final

import structlog
import trio
from google.protobuf.message import DecodeError

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.proxy.calls.access import CallSender
from broker_trio.proxy.calls.context import CallContext, set_status
from broker_trio.proxy.calls.health import (
    HEALTH_BYTES_MAX,
    HEALTH_METHOD,
    HEALTH_PATH,
    check_health,
)
from broker_trio.proxy.calls.lite import LiteCalls
from broker_trio.proxy.calls.produce import ProduceCalls
from broker_trio.proxy.calls.receive import ReceiveCalls
from broker_trio.proxy.calls.reservations import ReservationCalls
from broker_trio.proxy.calls.routes import RouteCalls
from broker_trio.proxy.calls.telemetry import TelemetryCalls
from broker_trio.proxy.grpc.call import INTERNAL, RESOURCE_EXHAUSTED, GrpcCall
from broker_trio.proxy.grpc.schema import POOL, SERVICE, Proto, pb
from broker_trio.proxy.status import CallRefused, StatusCode
from broker_trio.remoting.rate_limited_log import LogLimit
from broker_trio.runtime.seams import Clock

STREAM_BYTES_MAX: Final = 60 << 10  # within the window that a stream has without asking
REQUEST_BYTES_MAX: Final = 256 << 10
BESIDE_BODY_BYTES: Final = 64 << 10
SIGN_IN_LASTS_S: Final = 1.0  # the account may have changed before a slower request is complete
PROBES: Final = "health checks"  # a tenant of their own, so that no client can make them fail
NO_PULL: Final = "the pull calls are not supported: use a simple consumer or a push consumer"

Handler = Callable[[GrpcCall, CallSender, Proto], Any]

log = structlog.get_logger("proxy")


class ServedMethod(NamedTuple):
    """One method, with the classes of its messages. It `waits` if its handler is a coroutine."""

    name: str
    request: Proto
    response: Proto
    handler: Handler
    waits: bool


def _refuse_pull(_call: GrpcCall, _sender: CallSender, _request: Proto) -> None:
    raise CallRefused(StatusCode.NOT_IMPLEMENTED, NO_PULL)


@final
class MessagingService:
    """Implements `GrpcService`. `problems` says why the proxy is not ready."""

    def __init__(
        self, context: CallContext, clock: Clock, problems: Callable[[], list[str]]
    ) -> None:
        self._problems = problems
        self._context = context
        self._logged = LogLimit()
        self.telemetry = TelemetryCalls(context)
        self._receives = ReceiveCalls(context, clock)
        routes = RouteCalls(context)
        produce = ProduceCalls(context, self._run_in_task)
        reservations = ReservationCalls(context)
        handlers: dict[str, Handler] = {
            "QueryRoute": routes.query_route,
            "QueryAssignment": routes.query_assignment,
            "SendMessage": produce.send,
            "EndTransaction": produce.end_transaction,
            "RecallMessage": produce.recall,
            "ReceiveMessage": self._receives.receive,
            "AckMessage": reservations.ack,
            "ChangeInvisibleDuration": reservations.change,
            "ForwardMessageToDeadLetterQueue": reservations.dead_letter,
            "Telemetry": self.telemetry.telemetry,
            "Heartbeat": self.telemetry.heartbeat,
            "NotifyClientTermination": self.telemetry.terminate,
            "SyncLiteSubscription": LiteCalls(context).sync,
        }
        self._methods: dict[str, ServedMethod] = {}
        for one in POOL.FindServiceByName(SERVICE).methods:
            handler = handlers.get(one.name) or _refuse_pull
            self._methods[one.name] = ServedMethod(
                name=one.name,
                request=getattr(pb, one.input_type.name),
                response=getattr(pb, one.output_type.name),
                handler=handler,
                waits=iscoroutinefunction(handler),
            )
        self._paths = {f"/{SERVICE}/{name}".encode(): name for name in self._methods}
        self._paths[HEALTH_PATH] = HEALTH_METHOD

    def stop(self) -> None:
        """End the waiting receives and the Telemetry streams, so that the proxy can stop."""
        self._receives.arrivals.stop()
        self.telemetry.stop()

    def open(self, call: GrpcCall) -> bool:
        name = self._paths.get(call.metadata.get(b":path", b""))
        if name is None:
            return False
        call.method = name
        if name == HEALTH_METHOD:
            call.bytes_max = HEALTH_BYTES_MAX
            call.tenant = PROBES
            return True
        call.sender = self._context.access.sender_of(call)
        call.tenant = call.sender.tenant_at(call.connection.peer_address)
        if name == "Telemetry":
            call.is_stream = True
            call.bytes_max = STREAM_BYTES_MAX
        elif name == "SendMessage":
            call.is_timed = True
            call.bytes_max = self._context.facts.body_bytes_max + BESIDE_BODY_BYTES
        else:
            call.is_timed = name != "ReceiveMessage"
            call.bytes_max = REQUEST_BYTES_MAX
        return True

    def request(self, call: GrpcCall, data: bytes) -> None:
        if call.method == HEALTH_METHOD:
            check_health(call, data, self._problems)
            return
        method = self._methods[call.method]
        access = self._context.access
        request = None
        # The sender was signed in when the headers arrived. A slow request is signed in again.
        is_fresh = trio.current_time() - call.began < SIGN_IN_LASTS_S
        sender: CallSender = call.sender if is_fresh else access.sender_of(call)
        try:
            # A large request of a sender that is not signed in is refused before it is parsed,
            # because parsing may take many times the memory of its bytes.
            if len(data) > REQUEST_BYTES_MAX and not sender.may():
                access.require(sender)
            request = method.request.FromString(data)
            if method.waits:
                self._context.tasks.run(self._run, method, call, sender, request)
            else:
                method.handler(call, sender, request)
        except CallRefused as refusal:
            self.refuse(call, refusal, request)
        except DecodeError:
            self.telemetry.end(call)
            call.fail(INTERNAL, f"the request is no {method.request.DESCRIPTOR.name}")

    async def _run(
        self, method: ServedMethod, call: GrpcCall, sender: CallSender, request: Proto
    ) -> None:
        if call.is_lost:
            call.finish("reset")
        else:
            await self._run_step(call, partial(method.handler, call, sender, request), request)

    def _run_in_task(self, call: GrpcCall, step: Callable[[], Awaitable[None]]) -> None:
        self._context.tasks.run(self._run_step, call, step, None)

    async def _run_step(
        self, call: GrpcCall, step: Callable[[], Awaitable[None]], request: Proto
    ) -> None:
        """Run a part of a handler that may wait, and respond to its errors."""
        try:
            await step()
        except CallRefused as refusal:
            self.refuse(call, refusal, request)
        except RemoteProtocolError as error:
            text = f"a broker's response is unreadable: {error}"
            self.refuse(call, CallRefused(StatusCode.INTERNAL_SERVER_ERROR, text), request)

    def refuse(self, call: GrpcCall, refusal: CallRefused, request: Proto = None) -> None:
        if call.method == HEALTH_METHOD:  # its response has no field for RocketMQ's status
            call.fail(RESOURCE_EXHAUSTED, refusal.text)
            return
        response = self._methods[call.method].response()
        set_status(response.status, refusal)
        if call.method == "ChangeInvisibleDuration" and request is not None:
            response.receipt_handle = request.receipt_handle  # Java takes it, even from a refusal
        if (skipped := self._logged.skipped_before(trio.current_time())) is not None:
            log.info(
                "call.refused",
                method=call.method,
                code=refusal.code.value,
                problem=refusal.text,
                peer=call.connection.peer_address,
                request_id=call.header(b"x-mq-request-id"),
                skipped=skipped,
            )
        if refusal.delay_s:
            self._context.tasks.run(_finish_later, call, response, refusal.delay_s)
        else:
            call.finish(str(refusal.code.value), response)


async def _finish_later(call: GrpcCall, response: Proto, delay_s: float) -> None:
    await trio.sleep(delay_s)
    call.finish(str(response.status.code), response)
