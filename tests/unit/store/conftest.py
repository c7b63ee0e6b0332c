"""Gives the store's tests a simulated disk, and runs the async ones in virtual time."""

import random
from inspect import iscoroutinefunction

import pytest
import trio
from trio.testing import MockClock

from broker_trio.sim.disk import SimDisk
from broker_trio.sim.simulate import seeded_scheduler


def in_virtual_time(test, **options):
    """The order of the tasks decides what a simulated disk draws, so it has a seed too."""
    with seeded_scheduler(0):
        return trio.run(test, **options | {"clock": MockClock(autojump_threshold=0)})


def pytest_itemcollected(item: pytest.Function) -> None:
    # An autouse fixture cannot do this: pytest-trio takes a clock only from a test's arguments.
    if iscoroutinefunction(item.obj):
        item.add_marker(pytest.mark.trio(run=in_virtual_time))


@pytest.fixture
def disk() -> SimDisk:
    return SimDisk(random.Random(1))
