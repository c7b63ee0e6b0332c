"""Sends a ledger's messages by gRPC through the proxies, in turns, as the official clients do.

    status 20000                                     ok         the proxy names no queue
    no proxy accepts a connection, status 4xxxx      fail
    the connection ends, no response, status 5xxxx   unknown

A proxy that accepts no connection is left out for a second, and the message goes to the next one.
"""

import hmac
from collections import deque
from datetime import UTC, datetime
from typing import Final, final

import anyio
import trio
from google.protobuf.message import DecodeError
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import H2Error

from broker_trio.client.access.credentials import Credentials
from broker_trio.model.addresses import host_of, port_of
from broker_trio.ops.ledger.write import SendResult, WritingPlan
from broker_trio.proxy.grpc.schema import SERVICE, Proto, pb
from broker_trio.proxy.status import StatusCode
from broker_trio.remoting.client import ByteStream, Connect

AVOIDED_S: Final = 1.0
RESPONSE_BYTES_MAX: Final = 1 << 20
BROKEN: Final = (OSError, H2Error, DecodeError, anyio.EndOfStream, anyio.BrokenResourceError)


@final
class UnaryConnection:
    """One HTTP/2 connection, with one call at a time. Raises one of `BROKEN`."""

    def __init__(self, stream: ByteStream, address: str) -> None:
        self.stream = stream
        self._address = address
        self._http = H2Connection(H2Configuration(client_side=True))
        self._http.initiate_connection()

    async def call(self, method: str, metadata: dict[str, str], request: Proto) -> Proto:
        http = self._http
        body = request.SerializeToString()
        number = http.get_next_available_stream_id()
        unsent = b"\0" + len(body).to_bytes(4) + body
        headers = {
            ":method": "POST", ":scheme": "http", ":authority": self._address,
            ":path": f"/{SERVICE}/{method}", "content-type": "application/grpc", "te": "trailers",
        }  # fmt: skip
        http.send_headers(number, list((headers | metadata).items()))
        received = b""
        is_ended = False
        while not is_ended and len(received) < RESPONSE_BYTES_MAX:
            while unsent and (room := http.local_flow_control_window(number)):
                size = min(room, http.max_outbound_frame_size)
                http.send_data(number, unsent[:size], end_stream=size >= len(unsent))
                unsent = unsent[size:]
            if data := http.data_to_send():
                await self.stream.send(data)
            for event in http.receive_data(await self.stream.receive()):
                if isinstance(event, events.DataReceived):
                    received += event.data
                    http.acknowledge_received_data(event.flow_controlled_length, number)
                is_ended |= isinstance(event, events.StreamEnded | events.StreamReset)
        if not received:
            raise ConnectionError("the call ended without a response")
        return getattr(pb, f"{method}Response").FromString(received[5:])


@final
class ProxySender:
    """Its `send` is a ledger's `Send`. It keeps a connection for each send in flight."""

    def __init__(
        self, plan: WritingPlan, connect: Connect, account: Credentials | None, timeout_s: float
    ) -> None:
        self._topic = pb.Resource(name=plan.topic)
        self._connect = connect
        self._account = account
        self._timeout_s = timeout_s
        self._turns = deque(plan.proxies)
        self._idle: dict[str, list[UnaryConnection]] = {address: [] for address in plan.proxies}
        self._avoided_until = dict.fromkeys(plan.proxies, 0.0)

    async def send(self, body: bytes, key: str) -> SendResult:
        request = pb.SendMessageRequest()
        system = request.messages.add(topic=self._topic, body=body).system_properties
        system.message_id = key
        system.message_type = pb.MessageType.NORMAL
        system.keys.append(key)
        self._turns.rotate()
        now = trio.current_time()
        *firsts, last = sorted(self._turns, key=lambda one: self._avoided_until[one] > now)
        for address in firsts:
            if (result := await self._call(address, "SendMessage", request)).tries:
                return result
        return await self._call(last, "SendMessage", request)

    async def find_route(self, address: str) -> SendResult:
        """Whether this proxy knows the topic and the account; it stores nothing."""
        request = pb.QueryRouteRequest(topic=self._topic)
        request.endpoints.addresses.add(host=host_of(address), port=int(port_of(address)))
        return await self._call(address, "QueryRoute", request)

    async def aclose(self) -> None:
        for address in self._idle:
            await self._drop(address)

    async def _call(self, address: str, method: str, request: Proto) -> SendResult:
        idle = self._idle[address]
        connection = None
        try:
            with anyio.fail_after(self._timeout_s):
                connection = (
                    idle.pop() if idle else UnaryConnection(await self._connect(address), address)
                )
                status = (await connection.call(method, self._metadata(), request)).status
        except BROKEN as error:  # a timeout is an OSError
            self._avoided_until[address] = trio.current_time() + AVOIDED_S
            why = f"{address}: {str(error) or type(error).__name__}"
            if connection is None:
                return SendResult("fail", tries=0, cause="unreachable", why=why)
            idle.append(connection)
            await self._drop(address)  # the others have most likely ended too
            return SendResult("unknown", cause="no answer", why=why)
        idle.append(connection)
        if status.code == StatusCode.OK:
            return SendResult("ok", proxy=address)
        return SendResult(
            "fail" if 40_000 <= status.code < 50_000 else "unknown",
            cause=f"status {status.code}",
            why=f"{address}: {status.message}",
        )

    async def _drop(self, address: str) -> None:
        connections = self._idle[address].copy()
        self._idle[address].clear()
        with anyio.move_on_after(1, shield=True):
            for connection in connections:
                await connection.stream.aclose()

    def _metadata(self) -> dict[str, str]:
        date = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
        found = {
            "x-mq-client-id": "broker-trio-ledger",
            "x-mq-date-time": date,
            "grpc-timeout": f"{int(self._timeout_s * 1_000)}m",
        }
        if (account := self._account) is not None:
            signature = hmac.digest(account.secret.reveal().encode(), date.encode(), "sha1").hex()
            found["authorization"] = (
                f"MQv2-HMAC-SHA1 Credential={account.user}, SignedHeaders=x-mq-date-time, "
                f"Signature={signature}"
            )
        return found
