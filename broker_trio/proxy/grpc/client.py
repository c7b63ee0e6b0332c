"""A minimal gRPC client, with which our own tools call a proxy as an application would.

The tools are the ledger, which checks that no acknowledged message is lost, the canary, which
probes a running cluster, and `bench capacity`. `ClientCalls` speaks HTTP/2 without I/O, and
`ProxyConnection` runs it on a stream. The proxy itself does not use this module.
"""

import hmac
from collections import deque
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, final

import anyio
from google.protobuf.message import DecodeError
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import H2Error

from broker_trio.client.access.credentials import Credentials
from broker_trio.proxy.grpc.schema import SERVICE, Proto, pb
from broker_trio.remoting.client import ByteStream

PREFIX_BYTES: Final = 5  # of each message: a flag for compression, and the length
RESPONSE_BYTES_MAX: Final = 1 << 20
OPEN_CALLS_MAX: Final = 100  # on one connection; further ones wait
BROKEN: Final = (OSError, H2Error, DecodeError, anyio.EndOfStream, anyio.BrokenResourceError)


@dataclass(slots=True, eq=False)
class ClientCall:
    """One call, with what is left of its request and what has come of its responses."""

    method: str
    metadata: dict[str, str]
    unsent: bytes
    received: bytearray = field(default_factory=bytearray)

    def decode_responses(self) -> list[Proto]:
        """Return the responses of an ended call, at least one. Raises one of `BROKEN`."""
        if not self.received:
            raise ConnectionError("the call ended without a response")
        return _decode_responses(self.method, bytes(self.received))


@final
class ClientCalls:
    """The concurrent calls of one HTTP/2 connection. Does no I/O. Raises one of `BROKEN`."""

    def __init__(self, address: str, response_bytes_max: int = RESPONSE_BYTES_MAX) -> None:
        self._address = address
        self._response_bytes_max = response_bytes_max
        self._queued = deque[ClientCall]()
        self._open: dict[int, ClientCall] = {}  # by stream
        # We write the requests' headers ourselves and read none, so checks would only slow a load.
        config = H2Configuration(
            client_side=True,
            validate_outbound_headers=False,
            normalize_outbound_headers=False,
            validate_inbound_headers=False,
            normalize_inbound_headers=False,
        )
        self._http = H2Connection(config)
        self._http.initiate_connection()

    def start(self, method: str, metadata: dict[str, str], request: Proto) -> ClientCall:
        body = request.SerializeToString()
        call = ClientCall(method, metadata, len(body).to_bytes(PREFIX_BYTES) + body)
        self._queued.append(call)
        return call

    def data_to_send(self) -> bytes:
        """Return as much of the requests as the proxy's limits allow now."""
        http = self._http
        open_max = min(http.remote_settings.max_concurrent_streams, OPEN_CALLS_MAX)
        while self._queued and len(self._open) < open_max:
            self._open_stream(self._queued.popleft())
        for number, call in self._open.items():
            while call.unsent and (room := http.local_flow_control_window(number)) > 0:
                size = min(room, http.max_outbound_frame_size)
                http.send_data(number, call.unsent[:size], end_stream=size >= len(call.unsent))
                call.unsent = call.unsent[size:]
        return http.data_to_send()

    def receive_data(self, data: bytes) -> list[ClientCall]:
        """Return the calls that these bytes have ended."""
        ended = []
        for event in self._http.receive_data(data):
            if isinstance(event, events.DataReceived):
                received = self._open[event.stream_id].received
                received += event.data
                if len(received) > self._response_bytes_max:
                    raise ConnectionError(f"a response has over {self._response_bytes_max} bytes")
                self._http.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif isinstance(event, events.StreamEnded | events.StreamReset):
                call = self._open.pop(event.stream_id, None)  # A reset may follow the end.
                if call is not None:
                    ended.append(call)
        return ended

    def _open_stream(self, call: ClientCall) -> None:
        headers = {
            ":method": "POST", ":scheme": "http", ":authority": self._address,
            ":path": f"/{SERVICE}/{call.method}", "content-type": "application/grpc",
            "te": "trailers",
        }  # fmt: skip
        number = self._http.get_next_available_stream_id()
        self._http.send_headers(number, list((headers | call.metadata).items()))
        self._open[number] = call


@final
class ProxyConnection:
    """One HTTP/2 connection, with one `call` at a time. Raises one of `BROKEN`."""

    def __init__(
        self, stream: ByteStream, address: str, response_bytes_max: int = RESPONSE_BYTES_MAX
    ) -> None:
        self.stream = stream
        self.calls = ClientCalls(address, response_bytes_max)

    async def call(self, method: str, metadata: dict[str, str], request: Proto) -> list[Proto]:
        """Return the responses, of which there is at least one."""
        call = self.calls.start(method, metadata, request)
        while True:
            if data := self.calls.data_to_send():
                await self.stream.send(data)
            if call in self.calls.receive_data(await self.stream.receive()):
                return call.decode_responses()


def _decode_responses(method: str, data: bytes) -> list[Proto]:
    response_type = getattr(pb, f"{method}Response")
    responses = []
    at = 0
    while at < len(data):
        begin = at + PREFIX_BYTES
        end = begin + int.from_bytes(data[at + 1 : begin])
        responses.append(response_type.FromString(data[begin:end]))
        at = end
    return responses


def build_metadata(client_id: str, account: Credentials | None, timeout_s: float) -> dict[str, str]:
    """The headers of one call, with the account's signature."""
    date = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
    found = {
        "x-mq-client-id": client_id,
        "x-mq-date-time": date,
        "grpc-timeout": f"{int(timeout_s * 1_000)}m",
    }
    if account is not None:
        signature = hmac.digest(account.secret.reveal().encode(), date.encode(), "sha1").hex()
        found["authorization"] = (
            f"MQv2-HMAC-SHA1 Credential={account.user}, SignedHeaders=x-mq-date-time, "
            f"Signature={signature}"
        )
    return found
