"""A probe fails only for a cause at the server or on the way, and nameservers probe seldom."""

import errno
import socket
import sys
from contextlib import ExitStack
from unittest import mock

import pytest
import trio

from broker_trio.namesrv.pairs.probing import ROUTINE_S, ReplicaProbes
from broker_trio.runtime import network as real
from broker_trio.runtime.addresses.probes import GAP_S, PortProbe
from broker_trio.runtime.clock import RealClock
from broker_trio.sim.clock import SimClock
from broker_trio.sim.world import World
from broker_trio.wire.bodies.pair import ProbeRequest
from tests.simulated import simulated


async def fail_for_three_seconds(world: World) -> PortProbe:
    await world.network.host("b").listen("b:1")
    probe = PortProbe("b:1", world.network.host("a"), SimClock())
    await probe.probe()
    world.network.block_ports("b")
    for _ in range(3):
        await probe.probe()
    found = probe.report(trio.current_time())
    assert found.is_lost
    assert found.failing_ms == pytest.approx(3_000, abs=5)
    return probe


@simulated(1)
async def test_one_success_ends_the_failures(world: World) -> None:
    probe = await fail_for_three_seconds(world)
    world.network.open_ports("b")
    await probe.probe()
    assert not probe.is_failing(trio.current_time())


@simulated(1)
async def test_time_without_probes_does_not_count(world: World) -> None:
    probe = await fail_for_three_seconds(world)
    await trio.sleep(GAP_S)
    assert not probe.report(trio.current_time()).is_lost
    await probe.probe()
    assert probe.report(trio.current_time()).failing_ms <= 1_000


@pytest.mark.parametrize("dns", ["fails", "hangs"])
@simulated(1)
async def test_dns_is_not_blamed_on_the_server(world: World, dns: str) -> None:
    probe = await fail_for_three_seconds(world)
    world.network.dns = dns
    with trio.move_on_after(1.5):
        await probe.probe()
    assert not probe.is_failing(trio.current_time())


@simulated(1)
async def test_lack_of_descriptors_is_not_blamed_on_the_server(world: World) -> None:
    probe = await fail_for_three_seconds(world)
    error = OSError(errno.EMFILE, "Too many open files")
    with mock.patch.object(world.network.host("a"), "connect", side_effect=error):
        await probe.probe()
    assert not probe.is_failing(trio.current_time())


@pytest.mark.skipif(sys.platform != "linux", reason="does not apply: only Linux shows the queue")
async def test_server_that_accepts_nothing_is_reached_and_knows_its_backlog(monkeypatch) -> None:
    monkeypatch.setattr(real, "BACKLOG", 8)
    network, clock = real.RealNetwork(), RealClock()
    async with await network.listen("127.0.0.1:0") as listener:
        probe = PortProbe(listener.address, network, clock)
        await probe.probe()
        assert probe.report(clock.monotonic()).was_reached
        assert not listener.is_backlogged()
        with ExitStack() as clients:
            for _ in range(4):
                clients.enter_context(
                    socket.create_connection(real.split_address(listener.address))
                )
            assert listener.is_backlogged()
    assert not listener.is_backlogged()


async def count_probes(world: World, seconds: float, **flags: bool) -> tuple[int, ReplicaProbes]:
    """Ask as a master does, and return how many connections its port got."""
    listener = await world.network.host("a").listen("a:1")
    await world.network.host("b").listen("b:1")
    probes = ReplicaProbes(world.network.host("ns"), SimClock())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(probes.run)
        for _ in range(int(seconds * 4)):
            await trio.sleep(0.25)
            probes.asked("pair", "store", ProbeRequest(address="a:1", peer="b:1", **flags))
        nursery.cancel_scope.cancel()
    return len(listener._waiting), probes


@simulated(1)
async def test_healthy_pair_is_probed_seldom(world: World) -> None:
    count, probes = await count_probes(world, 2 * ROUTINE_S)
    assert count == 2
    assert probes.report("pair", "store").master.was_reached
    assert probes.report("pair", "the next master's store") is None


@simulated(1)
async def test_master_that_misses_its_slave_is_probed_often(world: World) -> None:
    count, _ = await count_probes(world, 3.0, misses_slave=True)
    assert count >= 4


@pytest.mark.parametrize("is_backlogged", [False, True])
@simulated(1)
async def test_backlogged_master_collects_no_failures(world: World, is_backlogged: bool) -> None:
    world.network.host("a")
    world.network.block_ports("a")
    _, probes = await count_probes(world, 8.0, misses_slave=True, is_backlogged=is_backlogged)
    assert (probes.report("pair", "store").master.failing_ms < 1_000) is is_backlogged
