"""A pair behind a TCP load balancer: /master, the PROXY protocol and the settings."""

from contextlib import suppress

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.address import balancer
from broker_trio.broker.config import BrokerConfig, HttpSection, check
from broker_trio.model.codes import ResponseCode
from broker_trio.model.settings.balancer import BalancerSection
from broker_trio.ops.doctor.pairs import java_wait_of
from broker_trio.sim.cluster.cluster import SYNC
from broker_trio.sim.world import Node, World
from tests.sim.clients import client
from tests.sim.failover.test_forwarding import AutoPair, OldRoute, auto_pair, send_of
from tests.simulated import simulated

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


async def balanced_pair(world: World) -> BalancedPair:
    pair = BalancedPair(world)
    await pair.start()
    return pair


async def offer(stream: trio.abc.Stream, header: bytes) -> None:
    """A broker that refuses the connection may close it before the header is sent."""
    with suppress(trio.BrokenResourceError):
        await stream.send_all(header)


def header_of(host: str) -> bytes:
    return f"PROXY TCP4 {host} 10.9.9.9 50000 10911\r\n".encode()


async def is_closed(connection: OldRoute, within_s: float = 1.0) -> bool:
    with trio.move_on_after(within_s):
        try:
            return not await connection.stream.receive_some()
        except trio.BrokenResourceError:
            return True
    return False


@simulated(1)
async def test_only_the_replica_that_may_acknowledge_is_the_master(world: World):
    pair = await balanced_pair(world)
    assert pair.check_masters() == ["a"]
    end = await pair.send_action("a", "pause")
    assert pair.check_masters() == []
    await pair.send_action("b", "handover", end)
    await pair.writable("b")
    assert pair.check_masters() == ["b"]
    for name in ("a", *pair.nameserver_names):
        pair.kill(name)
    await trio.sleep(7)  # the lease ends
    assert not pair.apps["b"].is_master()


@simulated(1)
async def test_born_host_and_connection_limit_go_by_the_clients_address(world: World):
    pair = await balanced_pair(world)
    for _ in range(8):
        assert await pair.born_host(await pair.forward("a", header_of("10.7.0.1"))) == "10.7.0.1"
    one_too_many = await pair.forward("a", header_of("10.7.0.1"))
    assert (await one_too_many.ask(send_of(0))).code == ResponseCode.SYSTEM_BUSY
    assert await pair.born_host(await pair.forward("a", header_of("10.7.0.2"))) == "10.7.0.2"
    for header in (header_of("127.0.0.1"), b"PROXY UNKNOWN\r\n"):
        assert await pair.born_host(await pair.forward("a", header)) == pair.balancer.ip


@simulated(1)
async def test_header_counts_only_from_a_listed_balancer_at_its_own_port(world: World):
    pair = await balanced_pair(world)
    for host, port in ((world.network.boot("unlisted"), 10914), (pair.balancer, 10911)):
        stream = await host.connect(f"a:{port}")
        await offer(stream, header_of("10.7.0.1"))
        assert await is_closed(OldRoute(stream, host.ip))
    assert await is_closed(await pair.forward("a", b"\x16\x03\x01"))
    assert pair.counts("a") == {}  # the scrape knows the labels of these refusals


@simulated(1)
async def test_wait_for_headers_is_limited(world: World, monkeypatch):
    monkeypatch.setattr(balancer, "OPENING_MAX", 1)
    pair = await balanced_pair(world)
    slow = await pair.forward("a", b"PROXY ")
    assert not await is_closed(slow)
    assert await is_closed(await pair.forward("a", header_of("10.7.0.1")))
    assert await is_closed(slow, balancer.HEADER_S)
    assert await pair.born_host(await pair.forward("a", header_of("10.7.0.1"))) == "10.7.0.1"


@simulated(1)
async def test_without_proxy_protocol_the_source_address_counts(world: World):
    pair = BalancedPair(world)
    pair.proxy_protocol = False
    await pair.start()
    host = world.network.boot("unlisted")
    assert await pair.born_host(OldRoute(await host.connect("a:10914"), host.ip)) == host.ip


@simulated(1)
async def test_former_master_forwards_and_then_closes_only_balanced_connections(world: World):
    pair = await balanced_pair(world)
    balanced, direct = await pair.forward("a", header_of("10.7.0.1")), await OldRoute.to(pair, "a")
    assert not await is_closed(balanced, 2 * balancer.CLOSE_AFTER_S)
    await pair.switch("a", "b")
    forwarded = await pair.stored("b", await balanced.ask(send_of(0)))
    assert forwarded.born_host.startswith("10.7.0.1")
    assert await is_closed(balanced, balancer.CLOSE_AFTER_S + 1)
    assert not await is_closed(direct)


@simulated(1)
async def test_doctor_names_the_route_refresh_of_a_pair_without_an_address(world: World):
    pair = await auto_pair(world)
    async with client(pair, "operator") as mq:
        (finding,) = java_wait_of(await mq.admin.pairs.look("pair"))
    assert finding.level == "info"
    assert "up to 30 s" in finding.text


@pytest.mark.parametrize(
    ("section", "text"),
    [
        (BalancerSection(sources=("10.0.0.5",)), "balancer.sources without balancer.address"),
        (BalancerSection(address=ADDRESS), "balancer.sources: it is empty"),
        (BalancerSection(address=ADDRESS, sources=("10.0.0.5/24",)), "is no IP address or network"),
        (BalancerSection(address=ADDRESS), "needs a pair"),
        (BalancerSection(address="127.0.0.1:10911"), "a replica's own address"),
        (BalancerSection(address=ADDRESS, listen="0.0.0.0:10914"), "reached from other machines"),
        (BalancerSection(direct_return=True), "direct_return without balancer.address"),
        (BalancerSection(address=ADDRESS, direct_return=True), "write balancer:10914"),
        (BalancerSection(address=ADDRESS, direct_return=True), "reached from other machines"),
        (
            BalancerSection(address=ADDRESS, direct_return=True, listen="a:1"),
            "delete balancer.listen",
        ),
    ],
)
def test_wrong_settings_are_refused(section: BalancerSection, text: str):
    assert text in "\n".join(check(BrokerConfig(balancer=section)))
