"""Joins an HTTP/2 client and one connection of the proxy, without a socket."""

from unittest.mock import Mock

from h2.config import H2Configuration
from h2.connection import H2Connection
from hyperframe import frame as frames

from broker_trio.proxy.config import GrpcLimits
from broker_trio.proxy.grpc import connection
from broker_trio.proxy.grpc.schema import pb
from broker_trio.proxy.stats import ProxyStats

HEADERS = [(":method", "POST"), (":scheme", "http"), (":authority", "proxy")]
HEADERS += [("content-type", "application/grpc")]
UNCHECKED = H2Configuration(validate_outbound_headers=False, normalize_outbound_headers=False)
GOAWAY = frames.GoAwayFrame(0).serialize()


class Peers:
    """A client and the proxy's connection. It is also the service, and keeps the requests."""

    def __init__(self, **limits):
        self.now = 0.0
        self.requests = []
        self.messages = []
        self.refusals = []
        self.wake = Mock()
        self.stats = ProxyStats()
        self.server = connection.GrpcConnection(
            "127.0.0.1:1", self, GrpcLimits(**limits), self.stats, lambda: self.now, self.wake
        )
        self.client = H2Connection(UNCHECKED)
        self.client.initiate_connection()
        self.exchange()

    def open(self, call):
        call.is_stream = call.header(b":path") == "/stream"
        call.bytes_max = 1 << 20
        return call.header(b":path") != "/unknown"

    def request(self, call, data):
        self.requests.append(call)
        self.messages.append(data)

    def refuse(self, call, refusal):
        self.refusals.append(refusal)
        call.finish("refused")

    def exchange(self, extra=b""):
        """Pass bytes to the server and back, and return the types of the client's events."""
        self.server.receive(self.client.data_to_send() + extra)
        data, taken = self.server.output()
        self.server.sent(taken)
        self.events = self.client.receive_data(data)
        return list(map(type, self.events))

    def begin_call(self, path="/unary", headers=()):
        stream_id = self.client.get_next_available_stream_id()
        self.client.send_headers(stream_id, [(":path", path), *HEADERS, *headers])
        return stream_id

    def upload(self, stream_id, data, padding=None):
        """Send as much as the proxy's windows allow, and return the number of bytes left."""
        overhead = 0 if padding is None else padding + 1
        while data and (room := self.client.local_flow_control_window(stream_id) - overhead) > 0:
            size = min(room, 4_000)
            self.client.send_data(stream_id, data[:size], pad_length=padding)
            data = data[size:]
            self.exchange()
        return len(data)

    def call(self):
        self.client.send_data(self.begin_call(), message_of(0), end_stream=True)
        self.exchange()
        return self.requests[-1]


def message_of(size):
    return size.to_bytes(5) + bytes(size)


def deliver(call, size=10):
    """Finish a call as a receive does, and return what gives its messages back."""
    call.on_lost = give_back = Mock()
    call.finish("20000", pb.Message(body=bytes(size)))
    return give_back
