"""Whole servers under the simulator's TLS: replication, failover, forwarding, the address."""

from functools import partial
from unittest.mock import Mock

import msgspec
import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.broker.address.keeper import HostAddress, keep_address
from broker_trio.broker.app import BrokerApp
from broker_trio.model.tls import TlsSection
from broker_trio.namesrv.app import NameserverApp
from broker_trio.sim.simulate import simulate
from broker_trio.sim.world import Node, World
from tests.seeds import drawn
from tests.sim.auto_pair import AutoPair, OldRoute
from tests.sim.replication.replication_rig import wait_for
from tests.sim.servers import ClassicServers
from tests.simulated import simulated
from tests.simulator import tls
from tests.simulator.cluster.cluster import SYNC, SimCluster

pytestmark = pytest.mark.medium


OLD, NEW = b"o" * 16, b"n" * 16


class WithTls(SimCluster):
    """`tls` has changes to `[tls]` by host, `files` the contents by host and name."""

    def __init__(self, world: World, *arguments, valid_s: int = 86_400) -> None:
        super().__init__(world, *arguments)
        self.tls = {name: {} for name in world.nodes}
        self.files = {name: {"ca": tls.authority("ca"), "pair.key": OLD} for name in world.nodes}
        for name, node in world.nodes.items():
            names, ends_s = [name, self.ip(name)], node.clock.wall_ms() // 1_000 + valid_s
            self.files[name]["own"] = tls.certificate("ca", names, ends_s)

    def ip(self, name: str) -> str:
        return self.world.network.host(name).ip

    def seams(self, name: str) -> dict:
        def read_file(path: str) -> bytes:
            if path not in self.files[name]:
                raise FileNotFoundError(path)
            return self.files[name][path]

        return {"read_file": read_file, "tls": tls.load}

    def secured(self, name: str, config):
        """Only the host `old` may speak plaintext."""
        settings = {"mode": "enforcing", "plaintext_from": (self.ip("old"),), **self.tls[name]}
        section = TlsSection(
            certificate_file="own", ca_file="ca", client_certificates="require", **settings
        )
        return msgspec.structs.replace(config, tls=section)

    async def _nameserver(self, node: Node) -> None:
        config = self.secured(node.name, self.nameserver_config(node))
        app = NameserverApp(node.clock, node.disk, node.network, config, **self.seams(node.name))
        await self._serve(node, app)

    async def _broker(self, node: Node) -> None:
        config = self.secured(node.name, self.broker_config(node))
        app = self.apps[node.name] = BrokerApp(
            node.clock, node.disk, node.network, node.entropy, config, **self.seams(node.name)
        )
        await self._serve(node, app)


class TlsPair(WithTls, AutoPair):
    def __init__(self, world: World, **options) -> None:
        super().__init__(world, SYNC, "sync", "ab", **options)

    def broker_config(self, node: Node):
        config = super().broker_config(node)
        replication = msgspec.structs.replace(config.replication, next_key_file="next.key")
        return msgspec.structs.replace(config, replication=replication)

    async def stores_through(self, name: str) -> None:
        """Sends to this replica are acknowledged, and both logs hold them."""
        await trio.sleep(1)  # until the slave knows its master
        async with (await OldRoute.to(self, name)).never_failing(0.01, 2):
            pass
        await self.wait_caught_up()


class TlsClassic(WithTls, ClassicServers):
    """A master for Apache's slaves, and a slave for Apache's masters."""


@pytest.mark.parametrize("seed", [0, 1, *drawn(4, pytest.mark.slow)])
def test_a_failover_needs_no_plaintext_and_no_valid_date(seed: int):
    """Certificates expire before or during it; the address moves, and sends are forwarded."""

    async def scenario(world: World) -> None:
        pair = TlsPair(world, valid_s=world.rng("expiry").randrange(1, 7))
        addresses = {name: Mock(HostAddress, **{"obstacle.return_value": ""}) for name in "ab"}
        await pair.start()
        await pair.writable("a")
        async with trio.open_nursery() as nursery:
            for name, address in addresses.items():
                node = pair.node(name)
                config = pair.secured(name, pair.broker_config(node))
                config = msgspec.structs.replace(config, listen=f"{name}:10911")
                keep = partial(keep_address, config, address, node.clock, **pair.seams(name))
                await nursery.start(keep, world.network.host(f"beside-{name}"), trio.Event())
            await pair.stores_through("b")
            await trio.sleep(4)
            assert [each.hold.called for each in addresses.values()] == [True, False]
            acknowledged = pair.parts("a").store.log.max_offset
            pair.kill("a", power=bool(seed % 2))
            await wait_for(lambda: addresses["b"].hold.called and addresses["a"].drop.called, 15)
            assert pair.parts("b").store.log.max_offset >= acknowledged
            await pair.up("a")
            await pair.writable("b")
            await pair.stores_through("a")
            assert "passed_on" in pair.counts("a")
            nursery.cancel_scope.cancel()

    simulate(seed, scenario)


async def in_modes(world: World, master: str, slave: str) -> TlsPair:
    pair = TlsPair(world)
    for name, settings in pair.tls.items():
        settings["mode"] = {"a": master, "b": slave}.get(name, "permissive")
    await pair.start()
    return pair


@pytest.mark.parametrize("other", ["disabled", "enforcing"])
@pytest.mark.parametrize("order", [1, -1])
@simulated(1)
async def test_replicas_in_neighbouring_modes_replicate(world: World, other: str, order: int):
    """A handshake in vain is not counted as a refused peer, which would raise an alert."""
    pair = await in_modes(world, *("permissive", other)[::order])
    await pair.writable("a")
    await pair.stores_through("b")
    assert pair.parts("a").pairing.replication.refusals.counts["protocol"] == 0


@simulated(2)
async def test_enforcing_master_tells_a_plaintext_slave_to_use_tls(world: World):
    """It gets no challenge."""
    pair = await in_modes(world, "enforcing", "disabled")
    slave = pair.parts("b").pairing.replication.slave
    await wait_for(lambda: "speaks TLS only" in str(slave.problems))


@pytest.mark.parametrize(("first", "is_plaintext"), [(b"", False), (b"hello", True)])
@simulated(2)
async def test_only_a_peer_that_sent_plaintext_is_logged_as_such(world, first, is_plaintext):
    pair = await in_modes(world, "enforcing", "enforcing")
    with capture_logs() as lines:
        async with await world.network.boot("slow").connect(f"{pair.ip('a')}:10912") as stream:
            await stream.send_all(first)
            assert b"speaks TLS only" in b"".join([data async for data in stream])
    assert ("tls.plaintext_refused" in [line["event"] for line in lines]) == is_plaintext


@simulated(3)
async def test_the_key_of_a_pair_changes_while_sends_are_passed_on(world: World):
    """None fails, though one replica is always a step ahead; then the old key is refused."""
    pair = await in_modes(world, "enforcing", "enforcing")
    await pair.writable("a")
    async with (await OldRoute.to(pair, "b")).never_failing(0.5, 1):
        for keys in ((OLD, NEW), (NEW, OLD), (NEW,)):
            for name in "ab":
                pair.files[name].pop("next.key", None)
                pair.files[name].update(zip(("pair.key", "next.key"), keys, strict=False))
                await trio.sleep(10.5)
                assert pair.apps[name].pair_keys.all == keys
    pair.files["b"]["pair.key"] = OLD
    pair.kill("b", power=False)
    await pair.up("b")
    await wait_for(lambda: pair.parts("a").pairing.replication.refusals.counts["key"] > 0)
    pair.files["a"]["next.key"] = OLD
    await wait_for(lambda: pair.parts("b").pairing.replication.slave.source is not None, 30)


@pytest.mark.parametrize("allowed_at", ["a", "b", "ab"])
@simulated(4)
async def test_apaches_replication_needs_plaintext_from_at_both_ends(world: World, allowed_at: str):
    """Otherwise the log would leave an enforcing cluster in the clear."""
    servers = TlsClassic(world)
    for name in allowed_at:
        servers.tls[name]["plaintext_from"] = tuple(map(servers.ip, ("a", "b", "old")))
    await servers.start()
    async with (await OldRoute.to(servers, "a")).never_failing(1, 1):
        pass
    assert (servers.parts("b").store.log.max_offset > 0) == (allowed_at == "ab")
