"""Sends, receives and acknowledges through a gRPC proxy at a fixed rate, for `bench capacity`.

`bench capacity` searches a running cluster for the highest rate within a latency limit, first at
the masters and then through each proxy. run.py calls `ProxyLoad.run_step` for each rate. `NAME`
names the temporary topic and group, and `StepMeter` counts a step's sends and latencies.

It calls as the official clients do: each send and each ack is a call, and a client's calls share
one connection. As in load.py, a send leaves when it is due, and its latency counts from that time.
"""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from itertools import count, cycle, islice
from typing import Final, final

import trio

from broker_trio.client.access.credentials import Credentials
from broker_trio.model.addresses import host_of, port_of
from broker_trio.ops.capacity.load import CONNECT_S, NAME, PRODUCERS, TICK_S, StepMeter
from broker_trio.ops.capacity.proxies import ProxyFailure
from broker_trio.ops.capacity.steps import LoadFigures
from broker_trio.ops.connection.temporary_account import SPREAD_S
from broker_trio.ops.drill.flood import MESSAGE_BYTES
from broker_trio.ops.errors import sole_error
from broker_trio.ops.pace import Pace
from broker_trio.proxy.grpc.client import (
    BROKEN,
    RESPONSE_BYTES_MAX,
    ClientCall,
    ProxyConnection,
    build_metadata,
)
from broker_trio.proxy.grpc.schema import Proto, pb
from broker_trio.proxy.status import StatusCode
from broker_trio.remoting.client import Connect

CONSUMERS: Final = 4
RECEIVED_MAX: Final = 16
POLL_S: Final = 10
CALL_S: Final = 15.0
DRAIN_S: Final = 30.0
INVISIBLE_S: Final = 3_600  # A message whose ack failed must not return in a later step.
AGAIN_S: Final = 2.0  # Slow enough that refused sign-ins raise no alert.
JOURNAL_BYTES: Final = 640  # A pop and an ack add less than this to the commit log.
RESOURCE: Final = pb.Resource(name=NAME)
SERVED: Final = (StatusCode.OK, StatusCode.MESSAGE_NOT_FOUND)
# Statuses that show overload, and fail the step. Any other error ends this proxy's measurement.
TOO_SLOW: Final = frozenset(
    {
        StatusCode.TOO_MANY_REQUESTS,
        StatusCode.HA_NOT_AVAILABLE,
        StatusCode.PROXY_TIMEOUT,
        StatusCode.MASTER_PERSISTENCE_TIMEOUT,
        StatusCode.SLAVE_PERSISTENCE_TIMEOUT,
    }
)


def build_receive(poll_s: int) -> Proto:
    return pb.ReceiveMessageRequest(
        group=RESOURCE,
        message_queue={"topic": RESOURCE},
        filter_expression={"type": pb.FilterType.TAG, "expression": "*"},
        batch_size=RECEIVED_MAX,
        invisible_duration={"seconds": INVISIBLE_S},
        long_polling_timeout={"seconds": poll_s},
    )


@final
class LoadClient:
    """One producer or consumer, with its connection."""

    def __init__(self, connection: ProxyConnection, name: str, account: Credentials | None) -> None:
        self.connection = connection
        self.has_output = trio.Event()
        self._name = name
        self._call_ids = count()
        self._account = account

    def build_metadata(self) -> dict[str, str]:
        """Build a call's headers.

        Each call gets a new id, as with real clients, because a new header costs the proxy more to
        decode than a repeated one.
        """
        call_id = {"x-mq-request-id": f"{next(self._call_ids):036x}"}
        return build_metadata(self._name, self._account, CALL_S) | call_id

    def start(self, method: str, request: Proto) -> ClientCall:
        self.has_output.set()
        return self.connection.calls.start(method, self.build_metadata(), request)

    async def write(self) -> None:
        while True:
            await self.has_output.wait()
            self.has_output = trio.Event()
            if data := self.connection.calls.data_to_send():
                await self.connection.stream.send(data)


@final
class ProxyLoad:
    """The load on one proxy. A step ends only when all its messages are consumed."""

    def __init__(
        self,
        connect: Connect,
        address: str,
        account: Credentials | None,
        size: int,
        p99_ms_max: float,
    ) -> None:
        self.sent = 0  # Messages sent in all steps.
        self.message_bytes = size + MESSAGE_BYTES + JOURNAL_BYTES
        self._connect = connect
        self._address = address
        self._account = account
        self._body = b"." * size
        self._p99_ms_max = p99_ms_max
        self._receive = build_receive(POLL_S)
        self._reset(rate=0)

    def _reset(self, rate: int) -> None:
        self._due: dict[ClientCall, float] = {}  # Due times of the sends in flight.
        self._consumed = 0  # Acks that have their response.
        self._meter = StepMeter(rate, len(self._body), self._p99_ms_max)

    @property
    def _unread(self) -> int:
        return max(self._meter.acknowledged - self._consumed, 0)

    async def wait_until_served(self) -> None:
        """Wait for the proxy outside any step's time. Raises `ProxyFailure`."""
        async with self._open_clients():
            pass

    async def run_step(self, rate: int, seconds: float) -> LoadFigures:
        """Send at most `rate * seconds` messages. Raises `ProxyFailure`."""
        async with self._open_clients() as clients:
            self._reset(rate)
            return await self._exchange(clients, rate, seconds)

    @asynccontextmanager
    async def _open_clients(self) -> AsyncIterator[list[LoadClient]]:
        """Yield the consumers and then the producers."""
        try:
            async with AsyncExitStack() as stack:
                yield [await self._open(stack, n) for n in range(CONSUMERS + PRODUCERS)]
        except* (*BROKEN, trio.TooSlowError, ProxyFailure) as errors:
            error = sole_error(errors)
            if isinstance(error, ProxyFailure):
                raise ProxyFailure(str(error)) from error
            raise ProxyFailure(f"a connection to {self._address} failed: {error!r}") from error

    async def _open(self, stack: AsyncExitStack, number: int) -> LoadClient:
        """Connect until a worker knows the new topic and account. Each learns them by itself."""
        response_bytes_max = RESPONSE_BYTES_MAX + RECEIVED_MAX * len(self._body)
        method, request = self._build_first_call(is_consumer=number < CONSUMERS)
        deadline = trio.current_time() + SPREAD_S
        while True:
            with trio.fail_after(CONNECT_S):
                stream = await self._connect(self._address)
                await stack.enter_async_context(aclosing(stream))
                connection = ProxyConnection(stream, self._address, response_bytes_max)
                client = LoadClient(connection, f"{NAME}@{number}", self._account)
                status = (await connection.call(method, client.build_metadata(), request))[0].status
            if status.code in SERVED:
                return client
            if trio.current_time() > deadline:
                raise self._build_failure(method, status)
            await trio.sleep(AGAIN_S)

    def _build_first_call(self, *, is_consumer: bool) -> tuple[str, Proto]:
        if is_consumer:  # A new group gets only the messages that follow its first receive.
            return "ReceiveMessage", build_receive(poll_s=0)
        request = pb.QueryRouteRequest(topic=RESOURCE)
        request.endpoints.addresses.add(
            host=host_of(self._address), port=int(port_of(self._address))
        )
        return "QueryRoute", request

    def _build_failure(self, method: str, status: Proto) -> ProxyFailure:
        return ProxyFailure(
            f"{method} at {self._address} got status {status.code}: {status.message}"
        )

    async def _exchange(self, clients: list[LoadClient], rate: int, seconds: float) -> LoadFigures:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._meter.measure_own_lag)
            for client in clients:
                nursery.start_soon(client.write)
                nursery.start_soon(self._read, client)
            for consumer in clients[:CONSUMERS]:
                consumer.start("ReceiveMessage", self._receive)
            await self._produce(clients[CONSUMERS:], rate, seconds)
            unread = await self._drain(rate)
            nursery.cancel_scope.cancel()
        return self._meter.summarize(unread)

    async def _produce(self, producers: list[LoadClient], rate: int, seconds: float) -> None:
        request = pb.SendMessageRequest()
        properties = request.messages.add(topic=RESOURCE, body=self._body).system_properties
        properties.message_type = pb.MessageType.NORMAL
        pace = Pace(rate, trio.current_time(), catch_up=True)
        for producer in islice(cycle(producers), int(rate * seconds)):
            now = trio.current_time()
            due = pace.take(now)
            if due > now:
                await trio.sleep_until(due)
            self.sent += 1
            properties.message_id = f"{self.sent:032X}"
            self._due[producer.start("SendMessage", request)] = due
            self._meter.note_backlog(len(self._due), now - due)
            if self._meter.was_cut_short:
                return

    async def _drain(self, rate: int) -> int:
        """Wait for sends and consumers. Return what was unread when the last send had ended."""
        with trio.move_on_after(DRAIN_S):
            while self._due:  # noqa: ASYNC110 - an event would cost every response a check
                await trio.sleep(TICK_S)
            unread = self._unread
            while self._unread:  # noqa: ASYNC110
                await trio.sleep(TICK_S)
            return unread
        raise ProxyFailure(
            f"{DRAIN_S:g} s after a step of {rate:,} messages a second, {len(self._due):,} sends "
            f"had no response, and {self._unread:,} messages were not consumed"
        )

    async def _read(self, client: LoadClient) -> None:
        connection = client.connection
        while True:
            for call in connection.calls.receive_data(await connection.stream.receive()):
                self._count_call(client, call)
            client.has_output.set()  # HTTP/2 may owe a reply, or have room for a waiting request.

    def _count_call(self, client: LoadClient, call: ClientCall) -> None:
        responses = call.decode_responses()
        status = responses[0].status
        if status.code in TOO_SLOW:
            self._meter.failed += 1
        elif status.code not in SERVED:
            raise self._build_failure(call.method, status)
        if call.method == "SendMessage":
            self._meter.acknowledged += status.code == StatusCode.OK
            self._meter.latency.add(trio.current_time() - self._due.pop(call))
        elif call.method == "AckMessage":
            self._consumed += 1
        else:
            self._acknowledge(client, responses)
            client.start("ReceiveMessage", self._receive)

    def _acknowledge(self, consumer: LoadClient, responses: list[Proto]) -> None:
        for response in responses:
            if response.HasField("message"):
                found = response.message.system_properties
                ack = pb.AckMessageRequest(group=RESOURCE, topic=RESOURCE)
                ack.entries.add(message_id=found.message_id, receipt_handle=found.receipt_handle)
                consumer.start("AckMessage", ack)
