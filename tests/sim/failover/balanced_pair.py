"""Runs a pair behind a TCP load balancer."""

from contextlib import suppress

import trio
from msgspec.structs import replace

from broker_trio.broker.config import BrokerConfig, HttpSection
from broker_trio.model.settings.balancer import BalancerSection
from broker_trio.sim.world import Node, World
from tests.sim.auto_pair import AutoPair, OldRoute, send_of
from tests.simulator.cluster.cluster import SYNC

ADDRESS = "balancer:10911"


class BalancedPair(AutoPair):
    """The test plays the balancer on the host `balancer`. A client may have 8 connections."""

    proxy_protocol = True
    probe = True

    def __init__(self, world: World) -> None:
        super().__init__(world, SYNC, "sync", "ab")
        self.balancer = world.network.boot("balancer")

    def broker_config(self, node: Node) -> BrokerConfig:
        config = super().broker_config(node)
        section = BalancerSection(
            address=ADDRESS,
            sources=(self.balancer.ip,),
            proxy_protocol=self.proxy_protocol,
            probe=self.probe,
        )
        limits = replace(config.remoting, connections_per_address_max=8)
        return replace(
            config,
            balancer=section,
            http=HttpSection(address=f"{node.name}:10913"),
            remoting=limits,
        )

    async def start(self) -> None:
        await self.up(*self.nameserver_names)
        await self.up("a", "b")
        await self.writable("a")
        await self.send(1)
        await trio.sleep(1)

    def check_masters(self) -> list[str]:
        return [name for name in "ab" if self.apps[name].check_master(f"{self.balancer.ip}:1")]

    async def forward(self, name: str, header: bytes) -> OldRoute:
        stream = await self.balancer.connect(f"{name}:10914")
        await offer(stream, header)
        return OldRoute(stream, self.balancer.ip)

    async def born_host(self, connection: OldRoute) -> str:
        return (await self.stored("a", await connection.ask(send_of(0)))).born_host.partition(":")[
            0
        ]


async def offer(stream: trio.abc.Stream, header: bytes) -> None:
    """A broker that refuses the connection may close it before the header is sent."""
    with suppress(trio.BrokenResourceError):
        await stream.send_all(header)


def header_of(host: str) -> bytes:
    return f"PROXY TCP4 {host} 10.9.9.9 50000 10911\r\n".encode()
