"""The file of what readers may see: lowered before a log is cut, whoever is stopping meanwhile."""

import random

import trio

from broker_trio.broker.pair.confirmed import NOTHING, Confirmed
from broker_trio.sim.disk import SimDisk


async def test_it_is_lowered_at_every_time_and_raised_until_it_is_closed(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """A store that stops shows everything; a log that is cut meanwhile is cut all the same."""
    disk, visible = SimDisk(random.Random(1)), [500]
    kept = Confirmed(disk, lambda: visible[0])

    def on_disk() -> int:
        found = Confirmed(disk, lambda: 0)
        found.load()
        return found.offset

    assert on_disk() == NOTHING
    await kept.save()
    assert on_disk() == 500
    await kept.lower(700)
    assert on_disk() == 500
    await kept.close()
    visible[0] = 900
    await kept.save()
    assert on_disk() == 500
    await kept.lower(300)
    assert on_disk() == 300
