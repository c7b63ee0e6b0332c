"""Tests TCP over IPv4 and IPv6, the test kit's network and the simulated one by the same suite.

All run in real time, so the simulated links have no delay here: unit tests have those.
"""

import random
from collections.abc import Iterator

import pytest

from broker_trio.runtime.network import RealNetwork
from broker_trio.sim.network import SimHost, SimNetwork
from broker_trio.testing.loopback import Loopback
from tests.contract.suites.network import NetworkContract


class TestRealNetwork(NetworkContract):
    address = "127.0.0.1:0"

    @pytest.fixture
    def network(self) -> RealNetwork:
        return RealNetwork()


class TestRealNetworkIPv6(NetworkContract):
    address = "[::1]:0"

    @pytest.fixture
    def network(self) -> RealNetwork:
        return RealNetwork()


class TestSimNetwork(NetworkContract):
    address = "a:0"

    @pytest.fixture
    def network(self) -> SimHost:
        return SimNetwork(random.Random(1), delay_s=(0, 0)).host("a")


class TestSimLoopback(NetworkContract):
    address = "127.0.0.1:0"

    @pytest.fixture
    def network(self) -> SimHost:
        return SimNetwork(random.Random(2), delay_s=(0, 0), chunked=1.0).host("a")


class TestLoopback(NetworkContract):
    """The card of an embedded server, with no fault on it."""

    address = "127.0.0.1:0"

    @pytest.fixture
    def network(self) -> Iterator[Loopback]:
        network = Loopback()
        yield network
        network.kill()
