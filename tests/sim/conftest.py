"""Lets the tests that run a store outside a simulated world repeat exactly, too."""

import pytest

from broker_trio.sim.simulate import seeded_scheduler


@pytest.fixture
def autojump_clock(autojump_clock):
    """The order of the tasks decides what a simulated disk draws."""
    with seeded_scheduler(0):
        yield autojump_clock
