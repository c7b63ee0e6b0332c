"""Runs a real broker and a real nameserver on loopback, with small limits."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.broker.config import BrokerConfig, HttpSection
from broker_trio.namesrv.app import NameserverApp
from broker_trio.namesrv.config import NameserverConfig, NameserverHttp
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.disk import RealDisk
from broker_trio.runtime.network import RealNetwork
from tests.hostile import asks
from tests.hostile.servers import STORE, Peer
from tests.waiting import until

LIMITS = RemotingLimits(connections_per_address_max=60, buffered_bytes_max=4 << 20)
PATIENCE_S = 60.0  # real seconds: only a test that fails gets there


class Real:
    """Both servers on free ports, and the connections of a test."""

    def __init__(self, directory: Path) -> None:
        self.stopping = trio.Event()
        self.nameserver = NameserverApp(
            RealClock(),
            RealDisk(str(directory / "ns")),
            RealNetwork(),
            NameserverConfig(
                listen="127.0.0.1:0", http=NameserverHttp(address=""), remoting=LIMITS
            ),
        )
        self.broker: BrokerApp
        self._directory, self._streams = directory, []

    async def start(self, nursery: trio.Nursery) -> None:
        await nursery.start(self.nameserver.run, self.stopping)
        config = BrokerConfig(
            listen="127.0.0.1:0",
            vip_channel=False,
            nameservers=(self.nameserver.address,),
            http=HttpSection(address=""),
            store=STORE,
            remoting=LIMITS,
        )
        disk = RealDisk(str(self._directory / "b"))
        self.broker = BrokerApp(RealClock(), disk, RealNetwork(), random.Random(1), config)
        await nursery.start(self.broker.run, self.stopping)

    async def dial(self, server: str = "broker") -> Peer:
        """A connection by hand."""
        app = self.nameserver if server == "nameserver" else self.broker
        host, _, port = app.address.rpartition(":")
        stream = await trio.open_tcp_stream(host, int(port))
        self._streams.append(stream)
        return Peer(stream)

    async def serves(self) -> None:
        """A client's round over a new connection."""
        peer = await self.dial()
        assert (await peer.ask(asks.send("good", b"good"))).code == 0
        assert (await peer.ask(asks.pull("good"))).code == 0
        await peer.stream.aclose()

    async def close(self) -> None:
        for stream in self._streams:
            await trio.aclose_forcefully(stream)


@asynccontextmanager
async def running(directory: Path) -> AsyncIterator[Real]:
    """Both servers, served before and after; their stores lie below `directory`."""
    real = Real(directory)
    async with trio.open_nursery() as nursery:
        await real.start(nursery)
        with trio.fail_after(PATIENCE_S):
            await real.serves()
            yield real
            await real.close()
            await until(lambda: real.broker._server.stats.connections == 0)
            await real.serves()
        real.stopping.set()
