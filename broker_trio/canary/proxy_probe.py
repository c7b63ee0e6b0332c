"""Probes one broker through one gRPC proxy: sends a message, receives it and acknowledges it.

The canary runs one such probe for each combination of broker and proxy. All probes of a broker
share one queue. Each canary has a tag and a group for each proxy, so that no probe takes the
message of another.
"""

import hashlib
from typing import Final, final

import trio

from broker_trio.canary.paths import ClientPath
from broker_trio.canary.probes import ProbeFailed
from broker_trio.client.access.credentials import Credentials
from broker_trio.model.names import CANARY_GROUP, CANARY_TOPIC
from broker_trio.proxy.grpc.client import BROKEN, ProxyConnection, build_metadata
from broker_trio.proxy.grpc.schema import Proto, pb
from broker_trio.proxy.status import StatusCode
from broker_trio.remoting.client import Connect
from broker_trio.wire.pop.headers import POP_COUNT_MAX

TOPIC: Final = {"name": CANARY_TOPIC}
RECEIVE_AGAIN_S: Final = 0.01


@final
class ProxyProbe:
    """A `PathProbe` that acts as a push consumer, since only that can name a broker."""

    def __init__(
        self,
        path: ClientPath,
        connect: Connect,
        account: Credentials | None,
        *,
        canary_name: str,
        timeout_s: float,
    ) -> None:
        self._broker_name = path.broker_name
        self._connect = connect
        self._account = account
        self._timeout_s = timeout_s
        self._tag = hashlib.sha256(f"{canary_name} {path.proxy}".encode()).hexdigest()[:12]
        self._group = {"name": f"{CANARY_GROUP}_{self._tag}"}
        self._client_id = f"broker-trio-canary@{self._tag}@{path.broker_name}"
        self._connection: ProxyConnection | None = None

    async def run(self, address: str, body: bytes) -> None:
        with trio.fail_after(self._timeout_s):
            try:
                await self._send_and_consume(address, body)
            except BROKEN as error:
                raise ProbeFailed(str(error) or "the connection has ended") from error

    async def disconnect(self, address: str) -> None:
        connection = self._connection
        self._connection = None
        if connection is not None:
            await connection.stream.aclose()

    async def _send_and_consume(self, address: str, body: bytes) -> None:
        if self._connection is None:
            self._connection = ProxyConnection(await self._connect(address), address)
            await self._consume_bodies()  # A new group starts at the queue's end.
        request = pb.SendMessageRequest()
        properties = request.messages.add(topic=TOPIC, body=body).system_properties
        properties.message_id = hashlib.sha256(body).hexdigest()[:32]
        properties.tag = self._tag
        properties.message_group = self._broker_name
        await self._call("SendMessage", request)
        while body not in await self._consume_bodies():  # noqa: ASYNC110 -- it polls a server
            await trio.sleep(RECEIVE_AGAIN_S)

    async def _consume_bodies(self) -> list[bytes]:
        """Receive and acknowledge what is there, including the messages of failed probes."""
        receive = pb.ReceiveMessageRequest(
            group=self._group,
            message_queue={"topic": TOPIC, "broker": {"name": self._broker_name}},
            filter_expression={"type": pb.FilterType.TAG, "expression": self._tag},
            batch_size=POP_COUNT_MAX,
            auto_renew=True,
            long_polling_timeout={"seconds": 0},
        )
        responses = await self._call("ReceiveMessage", receive)
        messages = [one.message for one in responses if one.HasField("message")]
        if messages:
            ack = pb.AckMessageRequest(group=self._group, topic=TOPIC)
            for message in messages:
                ack.entries.add(receipt_handle=message.system_properties.receipt_handle)
            await self._call("AckMessage", ack)
        return [message.body for message in messages]

    async def _call(self, method: str, request: Proto) -> list[Proto]:
        assert self._connection is not None, "a probe connects first"
        metadata = build_metadata(self._client_id, self._account, self._timeout_s)
        responses = await self._connection.call(method, metadata, request)
        status = responses[0].status
        if status.code not in (StatusCode.OK, StatusCode.MESSAGE_NOT_FOUND):
            raise ProbeFailed(f"{method}: status {status.code}: {status.message}")
        return responses
