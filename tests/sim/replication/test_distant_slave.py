"""A slave in another zone gets several chunks at once, and a send still waits for its own."""

import statistics

import pytest
import trio

from broker_trio.broker.pair.chunk_window import ACKS_PER_RESIZE, CHUNKS_MAX, ChunkWindow
from tests.sim.clients import TOPIC, client
from tests.sim.pair.changing_pair import count_readable, start_pair
from tests.simulated import simulated

pytestmark = pytest.mark.medium


ROUND_TRIP_S = 0.008
SENDS = 40


def acknowledge_after(window, seconds):
    for end in range(ACKS_PER_RESIZE):
        window.note_sent(end, now=0)
        window.note_acked(end, now=seconds)


@pytest.mark.parametrize(
    ("fastest_s", "usual_s", "size"),
    [(0.0006, 0.0007, 1), (0.0035, 0.004, 4), (0.0035, 0.008, 1), (0.1, 0.1, CHUNKS_MAX)],
    ids=["near", "distant", "distant and busy", "very distant"],
)
def test_window_follows_the_recent_acks(fastest_s, usual_s, size):
    window = ChunkWindow()
    acknowledge_after(window, fastest_s)
    acknowledge_after(window, usual_s)
    for end in range(size):
        assert not window.is_full()
        window.note_sent(end, now=0)
    assert window.is_full()


async def send_every(mq, pause_s, seconds):
    """Append to `seconds` how long each acknowledged send took."""

    async def send_one():
        began = trio.current_time()
        assert (await mq.send(TOPIC, "m")).status == "SUCCESS"
        seconds.append(trio.current_time() - began)

    async with trio.open_nursery() as nursery:
        for _ in range(SENDS):
            nursery.start_soon(send_one)
            await trio.sleep(pause_s)


async def start_distant_pair(world):
    pair = await start_pair(world)
    world.network.set_delay("a", "b", (ROUND_TRIP_S / 2, ROUND_TRIP_S / 2))
    world.network.reset("a", "b")  # The first connection has seen a shorter round trip.
    await trio.sleep(1)
    return pair


@simulated(2)
async def test_send_does_not_wait_for_the_round_trip_of_the_one_before(world, monkeypatch):
    monkeypatch.setattr("broker_trio.sim.file.FLUSH_S", (0.001, 0.001))
    pair = await start_distant_pair(world)
    alone = []
    overlapping = []
    async with client(pair, "shop") as mq:
        for _ in range(2):
            await send_every(mq, 0.05, alone)
        await send_every(mq, 0.003, overlapping)
    assert min(overlapping) > ROUND_TRIP_S
    assert statistics.median(overlapping) < statistics.median(alone) + ROUND_TRIP_S / 4


@simulated(2)
async def test_failover_with_chunks_in_flight_loses_no_acknowledged_send(world):
    pair = await start_distant_pair(world)
    before = count_readable(pair.parts("a"))
    acknowledged = []
    async with client(pair, "shop") as mq, trio.open_nursery() as nursery:
        for _ in range(2):
            await send_every(mq, 0.05, acknowledged)
        nursery.start_soon(send_every, mq, 0.002, acknowledged)
        await trio.sleep(0.04)
        world.network.cut("a", "b")
        await trio.sleep(0.04)
        nursery.cancel_scope.cancel()
    await pair.end("a", power=True)
    await pair.writable("b")
    assert 2 * SENDS < len(acknowledged) <= count_readable(pair.parts("b")) - before < 3 * SENDS
