"""Runs a real nameserver and broker inside a test's own process, on its own Trio loop.

    async with open_embedded() as rocketmq:
        rocketmq.url                                 rocketmq://127.0.0.1:40311
        rocketmq.address, rocketmq.nameserver        127.0.0.1:40313, 127.0.0.1:40311

        ┌──────────────── one Trio loop ────────────────┐
        │  test ──── loopback ────▶ broker ──▶ disk     │      disk: in memory, or a directory
        │    └────── loopback ────▶ nameserver          │ ◀─── any other process may connect, too
        └───────────────────────────────────────────────┘

These are the servers of `broker-trio broker` and `broker-trio nameserver`, with all their tasks,
speaking the protocol on real sockets. Their disks can fill up or lose power, and their connections
can be killed, cut off and slowed down. Time is real; for delays of hours see simulated.py, for
asyncio and plain tests threaded.py.
"""

import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final, final

import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.client.options import OptionNames
from broker_trio.namesrv.app import NameserverApp
from broker_trio.remoting.client import ByteStream, connect_tcp
from broker_trio.runtime.clock import RealClock
from broker_trio.sim.device import CAPACITY_BYTES
from broker_trio.sim.disk import SimDisk
from broker_trio.testing.directory_disk import DirectoryDisk
from broker_trio.testing.logs import to_logging
from broker_trio.testing.options import (
    App,
    Options,
    Serving,
    ignore,
    read_cluster_secret,
    ungrouped,
)
from broker_trio.testing.rocketmq import RocketMQ, started
from broker_trio.testing.server import EmbeddedServer

SEED: Final = "rocketmq"
"""Seed of the brokers' random choices, the same in each run of a test."""

Build = Callable[[EmbeddedServer], App]


@asynccontextmanager
async def open_embedded(options: Options | None = None) -> AsyncIterator[RocketMQ]:
    """Start a cluster; at the end of the block it is killed, within milliseconds.

    A server that crashes, unless the test killed it, ends the block with its exception.
    """
    options = options or Options()
    with to_logging(), ungrouped():
        async with (
            trio.open_nursery() as nursery,
            started(LoopbackMachines(nursery, options), options) as rocketmq,
        ):
            yield rocketmq


@final
class SteppedClock:
    """The real clock, whose wall time a test may set forward."""

    def __init__(self) -> None:
        self._real = RealClock()
        self.ahead_ms = 0

    def wall_ms(self) -> int:
        return self._real.wall_ms() + self.ahead_ms

    def monotonic(self) -> float:
        return self._real.monotonic()


@final
class LoopbackMachines:
    """Runs all servers on one Trio loop, each with its own disk and loopback network."""

    def __init__(self, nursery: trio.Nursery, options: Options) -> None:
        self.options = options
        self.serving: Serving = ignore
        self._nursery = nursery
        self._clock = SteppedClock()
        self._servers: dict[str, EmbeddedServer] = {}
        for name in options.nameserver_names:
            self._add(name, self._nameserver)
        for name in options.broker_names:
            self._add(name, self._broker)
        for name in options.proxy_names:
            self._add(name, self._proxy)

    def _add(self, name: str, build: Build) -> None:
        def serving(app: App) -> None:
            self.serving(name, app)

        self._servers[name] = EmbeddedServer(name, self._new_disk(name), build, serving)

    def _new_disk(self, name: str) -> SimDisk | DirectoryDisk:
        if self.options.folder is not None:
            return DirectoryDisk(str(self.options.folder / name))
        disk = SimDisk(random.Random(f"{SEED}/disk/{name}"), clock=self._clock, name=name)
        disk.slow = 0.0  # an fsync takes no time, and still decides what survives
        return disk

    def _nameserver(self, server: EmbeddedServer) -> App:
        config = self.options.nameserver_config(server.address)
        return NameserverApp(
            self._clock,
            server.disk,
            server.network,
            config,
            read_file=read_cluster_secret,
            accounts=self.options.first_accounts,
        )

    def _broker(self, server: EmbeddedServer) -> App:
        nameservers = tuple(map(self.address, self.options.nameserver_names))
        where = server.address
        config = self.options.broker_config(server.name, where, where, nameservers)
        entropy = random.Random(f"{SEED}/{server.name}")
        return BrokerApp(
            self._clock,
            server.disk,
            server.network,
            entropy,
            config,
            read_file=read_cluster_secret,
            accounts=self.options.first_accounts,
        )

    def _proxy(self, server: EmbeddedServer) -> App:
        nameservers = tuple(map(self.address, self.options.nameserver_names))
        return self.options.proxy(self._clock, server.network, server.address, nameservers)

    async def close(self) -> None:
        """Kill all servers and free their ports."""
        # Nameservers last, so that nobody misses them.
        for server in reversed(self._servers.values()):
            await server.kill()
            server.network.close()

    def disk(self, name: str) -> SimDisk | DirectoryDisk:
        """The disk of a server, for faults that `RocketMQ` has no method for."""
        return self._servers[name].disk

    # ---- Machines

    def address(self, name: str) -> str:
        return self._servers[name].address

    def app(self, name: str) -> App:
        return self._servers[name].app

    async def start(self, name: str) -> None:
        await self._servers[name].start(self._nursery)

    async def stop(self, name: str) -> None:
        await self._servers[name].stop()

    async def kill(self, name: str, *, power: bool) -> None:
        await self._servers[name].kill(power=power)

    def cut(self, name: str) -> None:
        self._servers[name].network.cut()

    def heal(self, name: str) -> None:
        self._servers[name].network.heal()

    def slow(self, name: str, seconds: float) -> None:
        self._servers[name].network.slow_s = seconds

    def fill_disk(self, name: str, *, full: bool) -> None:
        disk = self._servers[name].disk
        if isinstance(disk, DirectoryDisk):
            disk.full = full
        else:
            disk.capacity_bytes = disk.used_bytes if full else CAPACITY_BYTES

    def wall_ms(self) -> int:
        return self._clock.wall_ms()

    def step_clocks(self, milliseconds: int) -> None:
        self._clock.ahead_ms += milliseconds

    async def connect(self, address: str) -> ByteStream:
        return await connect_tcp(address)

    def client_options(self) -> OptionNames:
        return {"wall_ms": self._clock.wall_ms}  # clients use real sockets by default
