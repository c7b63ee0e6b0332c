"""A gRPC client on one connection that speaks as the official ones do, for simulations.

The usual gRPC library needs real sockets and threads. So simulated clients reach a proxy with this
client. It runs HTTP/2 (the package `h2`) over any Trio stream. Start `GrpcChannel.run` as a task;
then use `call` or `responses` for one request, or `open` and `send` for a stream. A `Proto` is any
protobuf message of RocketMQ's gRPC API.
"""

import hmac
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, final

import trio
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import H2Error
from hyperframe.frame import GoAwayFrame

from broker_trio.proxy.grpc.call import framed
from broker_trio.proxy.grpc.schema import POOL, SERVICE, Proto, pb

DATE: Final = "20260101T000000Z"
FRAME_HEAD: Final = 9  # bytes of an HTTP/2 frame's header: length (3), type, flags and stream id
CONFIG: Final = H2Configuration(validate_outbound_headers=False, normalize_outbound_headers=False)
PEER_LEFT: Final = (trio.BrokenResourceError, trio.ClosedResourceError)


class CallBroken(Exception):
    """A call has no response. `is_late`: its deadline has passed."""

    def __init__(self, why: str, *, is_late: bool = False) -> None:
        super().__init__(why)
        self.is_late = is_late


def signed_by(user: str, secret: str, date: str = DATE) -> dict[str, str]:
    """Return the gRPC metadata that authenticates calls as this account."""
    signature = hmac.digest(secret.encode(), date.encode(), "sha1").hex().upper()
    parts = f"Credential={user}, SignedHeaders=x-mq-date-time, Signature={signature}"
    return {"x-mq-date-time": date, "authorization": f"MQv2-HMAC-SHA1 {parts}"}


@final
class ClientStream:
    """One call. `trailers` is set at its end."""

    def __init__(self, stream_id: int, response: Proto) -> None:
        self.id = stream_id
        self.response = response  # the protobuf class of the responses
        self.unsent = bytearray()
        self.received = bytearray()
        self.ends = False  # whether the request ends once `unsent` is sent
        self.messages = deque[Proto]()
        self.trailers: dict[bytes, bytes] | None = None
        self.broken: CallBroken | None = None
        self.news = trio.Event()

    async def next(self) -> Proto:
        """The next message; None at a good end. Raises `CallBroken`."""
        while not self.messages:
            if self.broken is not None:
                raise self.broken
            if self.trailers is not None:
                if (code := self.trailers[b"grpc-status"].decode()) != "0":
                    text = self.trailers[b"grpc-message"].decode()
                    raise CallBroken(f"grpc-status {code}: {text}")
                return None
            self.news = trio.Event()
            await self.news.wait()
        return self.messages.popleft()


@final
class GrpcChannel:
    """One connection of a simulated gRPC client.

    `run` moves its bytes. `is_open`: it takes new calls.
    """

    def __init__(self, stream: trio.abc.Stream, metadata: Mapping[str, str]) -> None:
        self.stream = stream
        self.metadata = dict(metadata)
        self.is_open = True
        self.h2 = H2Connection(CONFIG)
        self.h2.initiate_connection()
        self._calls: dict[int, ClientStream] = {}
        self._wake = trio.Event()

    async def run(self) -> None:
        """Returns when the connection has ended."""
        try:
            async with self.stream, trio.open_nursery() as nursery:
                nursery.start_soon(self._write)
                with suppress(*PEER_LEFT):
                    await self._read()
                nursery.cancel_scope.cancel()
        finally:
            self.is_open = False
            for call in list(self._calls.values()):
                self._break(call, CallBroken("the connection has ended"))

    async def _write(self) -> None:
        with suppress(*PEER_LEFT):
            while True:
                self._wake = trio.Event()
                if data := self.h2.data_to_send():
                    await self.stream.send_all(data)
                await self._wake.wait()

    async def _read(self) -> None:
        data = bytearray()
        async for more in self.stream:
            data += more
            while len(data) >= (size := FRAME_HEAD + int.from_bytes(data[:3])):
                frame = bytes(data[:size])
                del data[:size]
                if frame[3] == GoAwayFrame.type:  # after it h2 would drop the open calls too
                    self._go_away(int.from_bytes(frame[FRAME_HEAD : FRAME_HEAD + 4]))
                else:
                    for event in self.h2.receive_data(frame):
                        self._handle(event)
            for call in self._calls.values():
                self._push(call)
            self._wake.set()

    def _go_away(self, last_id: int) -> None:
        self.is_open = False
        for call in [one for one in self._calls.values() if one.id > last_id]:
            self._break(call, CallBroken("the server goes away"))

    def _handle(self, event: events.Event) -> None:
        if isinstance(event, events.DataReceived):
            self.h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
        call = self._calls.get(getattr(event, "stream_id", 0))
        if call is None:  # The event is about the connection, or about a call that has ended.
            return
        if isinstance(event, events.DataReceived):
            call.received += event.data
            # A gRPC message has a flag byte and a length of four bytes in front.
            while len(call.received) >= (size := 5 + int.from_bytes(call.received[1:5])):
                call.messages.append(call.response.FromString(bytes(call.received[5:size])))
                del call.received[:size]
        elif isinstance(event, events.TrailersReceived):
            call.trailers = dict(event.headers)
            self.cancel(call)  # Trailers end the call. This closes its request too, if still open.
        elif isinstance(event, events.StreamReset):
            self._break(call, CallBroken(f"reset: {event.error_code!r}"))
        call.news.set()

    def _break(self, call: ClientStream, why: CallBroken) -> None:
        del self._calls[call.id]
        call.broken = why
        call.news.set()

    def _push(self, call: ClientStream) -> None:
        """Send as much of a call's request as HTTP/2's flow control allows."""
        h2 = self.h2
        while call.unsent:
            size = min(h2.local_flow_control_window(call.id), h2.max_outbound_frame_size)
            if size <= 0:
                return
            h2.send_data(call.id, bytes(call.unsent[:size]), call.ends and size >= len(call.unsent))
            del call.unsent[:size]

    def open(self, method: str, timeout_s: float | None = None) -> ClientStream:
        """Begin a call. Raises `CallBroken`."""
        if not self.is_open:
            raise CallBroken("the connection takes no more calls")
        known = POOL.FindServiceByName(SERVICE).methods_by_name.get(method)
        call = ClientStream(
            self.h2.get_next_available_stream_id(), known and getattr(pb, known.output_type.name)
        )
        headers = {":method": "POST", ":scheme": "http", ":path": f"/{SERVICE}/{method}"}
        headers |= {":authority": "proxy", "content-type": "application/grpc", **self.metadata}
        if timeout_s is not None:
            headers["grpc-timeout"] = f"{round(timeout_s * 1_000)}m"
        self.h2.send_headers(call.id, list(headers.items()))
        self._calls[call.id] = call
        self._wake.set()
        return call

    def send(self, call: ClientStream, message: Proto, *, ends: bool = False) -> None:
        """Send a message, or `bytes` as they are."""
        if call.id in self._calls:
            call.unsent += message if isinstance(message, bytes) else framed(message)
            call.ends = ends
            self._push(call)
            self._wake.set()

    def cancel(self, call: ClientStream) -> None:
        if self._calls.pop(call.id, None):
            with suppress(H2Error):  # both ends have ended it
                self.h2.reset_stream(call.id, ErrorCodes.CANCEL)
            self._wake.set()

    async def responses(self, method: str, request: Proto, timeout_s: float = 3.0) -> list[Proto]:
        """All responses to one request. Raises `CallBroken`, also at the deadline."""
        call = self.open(method, timeout_s)
        found = []
        self.send(call, request, ends=True)
        try:
            with trio.move_on_after(timeout_s):
                while (message := await call.next()) is not None:
                    found.append(message)
                return found
        finally:
            self.cancel(call)
        raise CallBroken(f"no response to {method} within {timeout_s:g} s", is_late=True)

    async def call(self, method: str, request: Proto, timeout_s: float = 3.0) -> Proto:
        """The only response. Raises `CallBroken`."""
        (response,) = await self.responses(method, request, timeout_s)
        return response
