"""The proxy copes with how the official Node client starts and shuts down."""

from unittest.mock import Mock

import pytest
import trio
from h2 import events
from h2.connection import H2Connection
from hyperframe.frame import GoAwayFrame

from broker_trio.proxy.config import GrpcLimits
from broker_trio.proxy.grpc.connection import GrpcConnection
from broker_trio.proxy.grpc.schema import pb
from broker_trio.proxy.stats import ProxyStats
from tests.simulator.scenarios.proxy.channel import GrpcChannel

HEADERS = [(":method", "POST"), (":scheme", "http"), (":authority", "a"), (":path", "/Telemetry")]
HEADERS += [("content-type", "application/grpc")]


def test_open_calls_end_with_their_status_after_a_clients_goaway():
    """Node's client stops its process if Telemetry fails while it shuts down."""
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


@pytest.mark.rocketmq(proxies=1)
@pytest.mark.parametrize(("language", "responses"), [("NODE_JS", 6), ("JAVA", 1)])
async def test_settings_are_repeated_to_node_alone(
    rocketmq_simulated, nursery, language, responses
):
    """With several topics it may miss the first response, and would not start."""
    connection = await rocketmq_simulated.machines.world.network.host("test").connect(
        rocketmq_simulated.proxy
    )
    channel = GrpcChannel(connection, {"x-mq-client-id": "client"})
    nursery.start_soon(channel.run)
    stream, command = channel.open("Telemetry"), pb.TelemetryCommand()
    command.settings.user_agent.language = getattr(pb.Language, language)
    channel.send(stream, command)
    await trio.sleep(15)
    assert len(stream.messages) == responses
