"""A broker without a network, and a consumer that pops at it."""

from contextlib import asynccontextmanager

import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.dispatch import Request, Response, await_later
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.headers.base import from_ext, to_ext
from broker_trio.wire.pop.bodies import ProxyClient, ProxyClients
from broker_trio.wire.pop.handles import popped_messages, stored_topic
from broker_trio.wire.pop.headers import (
    FROM_FIRST,
    AckMessageRequestHeader,
    ChangeInvisibleTimeRequestHeader,
    PopMessageRequestHeader,
    PopMessageResponseHeader,
)
from tests.unit.broker.fakes import FakeSession, running


class Popper:
    """Group G at topic T. Times are in seconds."""

    def __init__(self, broker):
        self.broker, self.parts, self.session = broker, broker.parts, FakeSession()
        self.state = broker.parts.pop.state

    def put(self, count=1, queue_id=0, topic="T", **properties):
        for _ in range(count):
            self.broker.put(topic, queue_id, **properties)

    async def call(self, code, fields=None, body=b"", serialize=Serialize.JSON):
        """The response, whenever it comes."""
        responses, done = [], trio.Event()

        def respond(_request, response):
            responses.append(response)
            done.set()

        ext = fields if fields is None or isinstance(fields, dict) else to_ext(fields)
        body = body if isinstance(body, bytes) else encode_body(body, serialize)
        command = Command(code, ext=ext or {}, body=body, serialize=serialize)
        result = self.broker.dispatcher.dispatch(Request(self.session, command, 0.0, respond))
        if callable(result):
            result = await await_later(result)
        if isinstance(result, Response):
            return result
        await done.wait()
        return responses[0]

    async def ask_pop(self, count=32, invisible=30, poll=0, **fields):
        usual = {"consumer_group": "G", "topic": "T", "queue_id": -1, "init_mode": FROM_FIRST}
        header = PopMessageRequestHeader(
            max_msg_nums=count, invisible_time=int(invisible * 1_000), poll_time=int(poll * 1_000),
            born_time=0, **usual | fields,
        )  # fmt: skip
        return await self.call(RequestCode.POP_MESSAGE, header)

    async def pop(self, *arguments, **fields):
        response = await self.ask_pop(*arguments, **fields)
        assert response.code in {0, 210}, response.remark
        header = from_ext(response.ext, PopMessageResponseHeader)
        return popped_messages(header, b"".join(response.body), "broker-a")

    async def drain(self, **fields):
        found = []
        while popped := await self.pop(**fields):
            found += popped
        return found

    @staticmethod
    def named(one):
        handle = one.handle
        return {
            "consumer_group": "G", "topic": stored_topic("G", "T", handle.retry),
            "queue_id": handle.queue_id, "offset": handle.offset, "extra_info": str(handle),
        }  # fmt: skip

    async def ack(self, *popped, **fields):
        """The set of the responses' codes."""
        headers = [AckMessageRequestHeader(**self.named(one) | fields) for one in popped]
        return {(await self.call(RequestCode.ACK_MESSAGE, header)).code for header in headers}

    async def change(self, one, seconds, **fields):
        header = ChangeInvisibleTimeRequestHeader(
            invisible_time=int(seconds * 1_000), **self.named(one) | fields
        )
        return (await self.call(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, header)).code

    async def name(self, *client_ids, **fields):
        clients = [ProxyClient(one, "10.1.1.1:7", 0, "G", **fields) for one in client_ids]
        assert (await self.call(RequestCode.PROXY_CLIENTS, None, ProxyClients(clients))).code == 0

    def committed(self, queue_id=0):
        return self.parts.offsets.query("G", "T", queue_id)


def seen(popped):
    """Offsets and attempts."""
    return [(one.handle.offset, one.attempt) for one in popped]


@asynccontextmanager
async def opened(disk=None, queues=1, services=("pop", "announcer"), **config):
    """The broker is killed at the end of the block."""
    async with running(*services, disk=disk, **config) as broker:
        if not broker.store.log.max_offset:
            broker.parts.topics.put(TopicConfig("T", queues, queues))
            broker.parts.groups.require("G")
            await broker.parts.persister.persist_all()
        yield Popper(broker)
