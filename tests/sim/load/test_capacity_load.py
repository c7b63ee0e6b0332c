"""Tests that each step of a capacity measurement is judged by its own load."""

import pytest
import trio

from broker_trio.ops.capacity.load import NAME, QUEUES, PacedLoad
from broker_trio.remoting.bridge import through
from tests.sim.admin_calls import create
from tests.sim.single_broker import start_single
from tests.simulated import simulated


@pytest.mark.medium
@simulated(1)
async def test_backlog_of_one_step_does_not_count_against_the_next(world, monkeypatch):
    async def read_nothing(_load, _stream):
        await trio.sleep_forever()

    monkeypatch.setattr(PacedLoad, "_consume", read_nothing)
    cluster = await start_single(world)
    await create(cluster, QUEUES, NAME)
    connect = through(world.network.boot("load"))
    load = PacedLoad(connect, "b0:10911", sign=None, size=16, p99_ms_max=50)
    high = await load.run_step(rate=80, seconds=1)
    low = await load.run_step(rate=8, seconds=1)
    assert (high.unread, low.unread) == (80, 8)
