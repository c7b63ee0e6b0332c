"""A pair behind a TCP load balancer: /master, the PROXY protocol and the settings."""

import pytest
import trio

from broker_trio.broker.address import balancer
from broker_trio.broker.config import BrokerConfig, check
from broker_trio.model.codes import ResponseCode
from broker_trio.model.settings.balancer import BalancerSection
from broker_trio.ops.doctor.pairs import java_wait_of
from broker_trio.sim.world import World
from tests.sim.auto_pair import OldRoute, auto_pair, send_of
from tests.sim.clients import client
from tests.sim.failover.balanced_pair import ADDRESS, BalancedPair, header_of, offer
from tests.simulated import simulated

pytestmark = pytest.mark.medium


async def balanced_pair(world: World) -> BalancedPair:
    pair = BalancedPair(world)
    await pair.start()
    return pair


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
