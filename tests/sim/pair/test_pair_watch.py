"""The watch of a simulated pair: what nobody outside the simulator could see, it does."""

import pytest
import trio

from broker_trio.sim.world import World
from tests.simulated import simulated
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.pair import TWO_CACHES, Pair
from tests.simulator.cluster.producer import SimProducer

pytestmark = pytest.mark.medium


LOG = "commitlog/00000000000000000000"


async def written(world: World, count: int) -> Pair:
    """A healthy pair with `count` messages."""
    pair = Pair(world, TWO_CACHES)
    await pair.wait_healthy()
    producer = SimProducer(pair, "p", "t", pause_s=0.0)
    producer.go(count)
    await producer.done()
    return pair


@simulated(1)
async def test_slave_log_is_always_a_prefix_of_the_master_log(world: World) -> None:
    """One bit in front of the end that differs is seen."""
    # Both logs are alike; then a bit of the slave's is not.
    pair = await written(world, 20)
    await trio.sleep(1.0)
    pair.watch.poll()
    end = pair.apps["b1"].parts.store.log.written_offset
    assert end == pair.apps["b0"].parts.store.log.written_offset > 0
    pair.node("b1").disk.flip_bit(LOG, 8 * (end - 100))
    with pytest.raises(Violation, match="I8"):
        pair.watch.poll()


@simulated(1)
async def test_only_a_client_takes_a_groups_offset_back(world: World) -> None:
    """Also while clients do so elsewhere: the offset that moved is forgotten, and no other."""
    # A client commits an older offset of one queue; of the other one nobody did.
    pair = await written(world, 40)
    offsets = pair.apps["b0"].parts.offsets
    for queue_id in (0, 1):
        offsets.commit("g", "t", queue_id, 5)
    pair.watch.poll()
    offsets.commit("g", "t", 0, 3)
    pair.watch.poll()
    offsets.commit("g", "t", 0, 2)
    offsets._store("t@g", 1, 4)  # what no merge, reset or table of a slave may do
    with pytest.raises(Violation, match=r"I7.*went back, 5 to 4"):
        pair.watch.poll()


@simulated(1)
async def test_dying_broker_is_not_checked(world: World) -> None:
    """pair_other_disk, seed 17: the poll came between the crash of a disk and the end of the
    server on it, and compared the torn file with what that server had in memory."""
    # The slave's machine loses power; its tasks have not ended yet.
    pair = await written(world, 20)
    await trio.sleep(1.0)
    end = pair.apps["b1"].parts.store.log.written_offset
    pair.kill("b1", power=True)
    pair.node("b1").disk.flip_bit(LOG, 8 * (end - 100))
    assert pair.node("b1").running, "nothing of it has had a turn"
    assert set(pair.running_apps()) == {"b0"}
    pair.watch.poll()
