"""Gives tests a healthy pair. For virtual time a test must also take `autojump_clock` itself."""

import pytest
import trio

from tests.unit.broker.pair.cluster import Pair, healthy_pair


@pytest.fixture
async def found(nursery: trio.Nursery) -> Pair:
    return await healthy_pair(nursery)
