"""Serves a TLS port, and checks that it still works after a test's bad input."""

from contextlib import asynccontextmanager

import trio

from broker_trio.namesrv.app import NameserverApp
from broker_trio.namesrv.config import NameserverConfig, NameserverHttp
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import PROBE, RemotingClient
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.remoting.tls.connect import with_tls
from broker_trio.runtime.tls.stream import HandshakeTurns, TlsStream
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import encode
from tests.hostile.servers import Peer
from tests.tls_files import RealFiles

ADDRESS = "ns0:9876"
FRAME = encode(Command(PROBE))
CLOSED_S = 12  # the deadline of a first frame, and the next sweep


class Port:
    """A nameserver's port, and the ways to come to it."""

    def __init__(self, world, app, client):
        self.world, self.app, self.client = world, app, client
        session = client.connect("ns0")
        session.handshake(b"")
        self.hello = session.output()

    async def knock(self, data=b""):
        stream = await self.world.network.host("evil").connect(ADDRESS)
        await stream.send_all(data)
        return stream

    async def shaken(self):
        """The plain stream, the session and the peer of a connection after its handshake."""
        plain, session = await self.knock(), self.client.connect("ns0")
        stream = TlsStream(plain, session)
        await stream.handshake(b"", HandshakeTurns())
        return plain, session, Peer(stream)

    async def works(self):
        connect = with_tls(through(self.world.network.host("good")), self.client)
        with trio.fail_after(3):
            async with RemotingClient(connect) as client:
                assert await client.serialize_of(ADDRESS) is Serialize.CBOR


@asynccontextmanager
async def attacked(world, directory, mode="enforcing", within_s=CLOSED_S, **limits):
    """After the block a good client works, and `within_s` later no connection is left."""
    files, ready = RealFiles(directory), trio.Event()
    config = NameserverConfig(
        listen=ADDRESS, allow_insecure_listen=True, http=NameserverHttp(address=""),
        tls=files.section("ns0", mode=mode), remoting=RemotingLimits(**limits),
    )  # fmt: skip
    apps = []

    async def main(node):
        apps.append(NameserverApp(node.clock, node.disk, node.network, config))
        async with trio.open_nursery() as nursery:
            await nursery.start(apps[0].run, node.stopping)
            ready.set()

    world.node("ns0", main).start()
    await ready.wait()
    yield (port := Port(world, apps[0], files.client()))
    await port.works()
    await trio.sleep(within_s)
    assert port.app.server.connections == {}
    await port.works()
