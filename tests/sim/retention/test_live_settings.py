"""A change of the retention reaches both replicas, and holds through restarts and failovers."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.tables.live_settings import PATH
from broker_trio.client.errors import BrokerRefused
from tests.sim.clients import client
from tests.sim.pair.changing_pair import delay_saves, lose_power_and_start_slave, start_pair
from tests.sim.retention.expiring_pair import STORE, start_slave, stop_slave
from tests.simulated import simulated
from tests.waiting import until

pytestmark = pytest.mark.medium


async def set_retention(pair, hours, at="a"):
    async with client(pair, "admin") as mq:
        await mq.admin.statistics.change_settings(f"{at}:10911", {"fileReservedTime": str(hours)})


def retentions(pair, names="ab"):
    return [pair.parts(name).store.retention.config.retention_hours for name in names]


@simulated(1)
async def test_confirmed_change_is_on_the_disk_of_the_slave(world, monkeypatch):
    pair = await start_pair(world)
    delay_saves(monkeypatch, pair, "b", 0.5, PATH)
    await set_retention(pair, 720)
    await lose_power_and_start_slave(pair)
    assert retentions(pair, "b") == [720]


@simulated(1)
async def test_slave_that_was_down_gets_the_change(world):
    pair = await start_pair(world)
    await stop_slave(pair)
    await set_retention(pair, 720)
    await start_slave(pair)
    assert retentions(pair) == [720, 720]


@simulated(1)
async def test_slave_refuses_a_change_unless_it_has_it(world):
    pair = await start_pair(world)
    with pytest.raises(BrokerRefused, match="not the master"):
        await set_retention(pair, 1, at="b")
    assert retentions(pair) == [72, 72]
    for name in "ab":
        await set_retention(pair, 720, at=name)
    assert retentions(pair) == [720, 720]


@simulated(1)
async def test_rolling_restart_with_edited_files_never_returns_to_the_old_file(world):
    pair = await start_pair(world)
    await set_retention(pair, 720)
    pair.store = replace(STORE, retention_hours=500)
    await stop_slave(pair)
    await start_slave(pair)
    assert retentions(pair) == [720, 500]
    await pair.switch("a", "b")
    await trio.sleep(3)
    assert retentions(pair) == [720, 500]
    await pair.stop("a")
    await pair.up("a")
    await trio.sleep(3)
    assert retentions(pair) == [500, 500]


@simulated(1)
async def test_master_that_lost_the_table_takes_it_from_its_slave(world):
    pair = await start_pair(world)
    await set_retention(pair, 100)
    await set_retention(pair, 720)
    await pair.end("a", power=False)
    pair.node("a").disk.restart()
    pair.node("a").disk.unlink(PATH)
    await pair.up("a")
    assert retentions(pair, "a") == [720]
    await until(lambda: pair.replica("a").is_master or pair.replica("b").is_master)
    await trio.sleep(3)
    assert retentions(pair) == [720, 720]
