"""The cluster of the test's `rocketmq` mark, with an administrator's client and a console."""

import pytest

from broker_trio.access import gate, spreading
from broker_trio.console.config import ConsoleAuth
from tests.unit.client.admin.cluster import Running

from .served import served


@pytest.fixture(autouse=True)
def without_waits(monkeypatch):
    monkeypatch.setattr(gate, "FAILURE_WAIT_S", 0.0)
    monkeypatch.setattr(spreading, "INTERVAL_S", 0.05)


@pytest.fixture
async def mq(rocketmq):
    async with rocketmq.connect(user="admin" if rocketmq.options.accounts else "") as client:
        yield client


@pytest.fixture
async def cluster(rocketmq, mq):
    return Running(rocketmq, mq)


@pytest.fixture
async def web(rocketmq):
    async with served(rocketmq, auth=ConsoleAuth(mode=rocketmq.options.auth.mode)) as visitor:
        yield visitor
