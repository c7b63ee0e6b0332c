"""What `mqadmin haStatus` is told (907) by masters and slaves, in pairs and beside Apache."""

import pytest
import trio

from broker_trio.broker.config import ClassicSection
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.dispatch import Request
from broker_trio.sim.world import World
from broker_trio.wire.bodies.stats import HARuntimeInfo, decode_ha_status
from broker_trio.wire.frames.command import Command, Serialize
from tests.sim.apache import classic_pair
from tests.sim.servers import ClassicServers, started
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SMALL

pytestmark = pytest.mark.medium


async def asked(parts) -> HARuntimeInfo:
    request = Request(None, Command(RequestCode.GET_BROKER_HA_STATUS), 0.0, lambda *_: None)
    response = await parts.dispatcher().dispatch(request)()
    return decode_ha_status(response.body, Serialize.JSON)


async def check(world: World, master, slave, address: str) -> None:
    end = master.store.log.max_offset
    reported = await asked(master)
    assert (reported.master, reported.master_commit_log_max_offset) == (True, end)
    (line,) = reported.ha_connection_info
    assert line.addr.startswith(world.nodes["b"].network.ip)
    assert (line.slave_ack_offset, line.diff, line.in_sync) == (end, 0, True)
    assert (line.transfer_from_where, reported.in_sync_slave_nums) == (end, 1)
    reported = await asked(slave)
    own = reported.ha_client_runtime_info
    assert (reported.master, own.master_addr, own.max_offset) == (False, address, end)
    now = world.nodes["b"].clock.wall_ms()
    assert now - 3_000 <= own.last_read_timestamp <= now


@simulated(1)
async def test_a_pair_tells_how_its_log_is_copied(world: World) -> None:
    """The master its slave, and the slave its master."""
    servers = await started(world, SMALL, "sync")
    await servers.send(10)
    a, b = (servers.apps[name].parts for name in "ab")
    await check(world, a, b, "a:10912")


@simulated(1)
async def test_so_do_ours_beside_apache(world: World) -> None:
    """As its master and as its slave; the speed is that of this moment."""
    servers = await classic_pair.started(world, sent=5)
    await servers.wait_caught_up()
    a, b = servers.parts("a"), servers.parts("b")
    await check(world, a, b, "a:10911")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(servers.send, 30)
        (line,) = (await asked(a)).ha_connection_info
    assert line.transferred_byte_in_second > 30 * 4_000
    (line,) = (await asked(a)).ha_connection_info
    assert line.transferred_byte_in_second == 0


@simulated(1)
async def test_a_lone_master_has_no_slaves(world: World) -> None:
    """And says so, where it refused the request before."""
    servers = ClassicServers(world)
    servers.classic["a"] = ClassicSection()
    await servers.up("ns0", "a")
    assert await asked(servers.parts("a")) == HARuntimeInfo(master=True)
