"""A client's GOAWAY only says that it opens no more calls."""

from unittest.mock import Mock

from h2 import events
from h2.connection import H2Connection
from hyperframe.frame import GoAwayFrame

from broker_trio.proxy.config import GrpcLimits
from broker_trio.proxy.grpc.connection import GrpcConnection
from broker_trio.proxy.stats import ProxyStats

HEADERS = [(":method", "POST"), (":scheme", "http"), (":authority", "a"), (":path", "/Telemetry")]


def test_open_calls_end_with_their_status_after_a_clients_goaway():
    """Node's client ends its process if Telemetry fails while it shuts down."""
    service, client = Mock(), H2Connection()
    connection = GrpcConnection("127.0.0.1:1", service, GrpcLimits(), ProxyStats(), float, Mock())
    client.initiate_connection()
    client.send_headers(1, HEADERS)
    client.send_data(1, bytes(5))
    connection.receive(client.data_to_send())
    client.end_stream(1)
    connection.receive(GoAwayFrame(0).serialize() + client.data_to_send())
    assert not connection.is_done
    service.request.call_args.args[0].finish("20000")
    happened = client.receive_data(connection.output()[0])
    (trailers,) = (one for one in happened if isinstance(one, events.TrailersReceived))
    assert trailers.headers == [(b"grpc-status", b"0")]
    assert connection.is_done
