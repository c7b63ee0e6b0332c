"""gRPC clients of a simulated cluster with proxies."""

from functools import partial

import pytest
import trio

from broker_trio.proxy.config import GrpcLimits, ProxyConfig
from broker_trio.testing import options
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import GrpcChannel

OK, EMPTY = 20000, 40401


class Caller:
    """One client on a connection of its own, of topic `t` and group `g` unless it says others."""

    def __init__(self, channel):
        self.channel, self.call = channel, channel.call

    async def status(self, method, request, timeout_s=3.0):
        return (await self.call(method, request, timeout_s)).status

    async def send(self, message_id, body=b"body", topic="t", timeout_s=3.0, **system):
        """The entry of a send that succeeds."""
        request = requests.send(topic, message_id, body, **system)
        response = await self.call("SendMessage", request, timeout_s)
        assert response.status.code == OK, response.status.message
        return response.entries[0]

    async def receive_by(self, request):
        timeout_s = request.long_polling_timeout.seconds + 3.0
        return requests.received(await self.channel.responses("ReceiveMessage", request, timeout_s))

    async def receive(self, group="g", topic="t", **more):
        """The messages of a receive that is not refused."""
        status, messages = await self.receive_by(requests.receive(group, topic, **more))
        assert status.code == (OK if messages else EMPTY), status.message
        return messages

    async def queues(self, group="g", topic="t"):
        response = await self.call("QueryAssignment", requests.assignment(group, topic))
        assert response.status.code == OK, response.status.message
        return [one.message_queue for one in response.assignments]

    async def ack(self, *messages, group="g", topic="t"):
        request = requests.ack(group, topic, *map(handle_of, messages))
        return (await self.status("AckMessage", request)).code

    async def telemetry(self, command):
        """The stream, and the settings of its first response."""
        stream = self.channel.open("Telemetry")
        self.channel.send(stream, command)
        with trio.fail_after(20):
            response = await stream.next()
        assert response.status.code == OK
        return stream, response.settings


def handle_of(message):
    return message.system_properties.receipt_handle


def ids(messages):
    return [message.system_properties.message_id for message in messages]


def attempts(messages):
    return [message.system_properties.delivery_attempt for message in messages]


class Rig:
    def __init__(self, rocketmq, nursery, monkeypatch):
        self.mq, self.nursery, self._patch, self._count = rocketmq, nursery, monkeypatch, 0
        self.network = rocketmq.machines.world.network

    @property
    def app(self):
        return self.mq.machines.app("proxy-1")

    async def connect(self, proxy=0, host="test"):
        return await self.network.host(host).connect(self.mq.proxies[proxy])

    async def caller(self, proxy=0, host="test", **metadata):
        self._count += 1
        metadata = {"x-mq-client-id": f"client-{self._count}", **metadata}
        channel = GrpcChannel(await self.connect(proxy, host), metadata)
        self.nursery.start_soon(channel.run)
        return Caller(channel)

    async def limit(self, **limits):
        """Restart the first proxy with these keys of [grpc]."""
        self._patch.setattr(options, "ProxyConfig", partial(ProxyConfig, grpc=GrpcLimits(**limits)))
        await self.mq.restart_proxy()


@pytest.fixture
async def rig(rocketmq_simulated, nursery, monkeypatch):
    """The cluster of the test's mark, with a topic `t` of two queues and no type."""
    await rocketmq_simulated.create_topic("t", queues=2)
    return Rig(rocketmq_simulated, nursery, monkeypatch)
