"""Pops messages in a simulated cluster."""

from contextlib import asynccontextmanager

from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.headers.base import to_ext
from tests.sim.admin_calls import create
from tests.sim.clients import numbered, send
from tests.unit.broker.pop.rig import Popper


class RemotePopper(Popper):
    def __init__(self, remoting, host):
        self.remoting, self.host = remoting, host

    async def call(self, code, fields=None, body=b""):
        ext = fields if fields is None or isinstance(fields, dict) else to_ext(fields)
        body = body and encode_body(body, Serialize.JSON)
        response = await self.remoting.call(
            f"{self.host}:10911", Command(code, ext=ext or {}, body=body)
        )
        response.body = [response.body]
        return response


@asynccontextmanager
async def popping(cluster, host="b0", count=4):
    """Group G at topic T, which has one queue."""
    await create(cluster, topic="T")
    await send(cluster, numbered(count), "T")
    async with RemotingClient(through(cluster.world.network.boot("popper"))) as remoting:
        yield RemotePopper(remoting, host)
