"""The first page and `verify` call a store verified only after a pass."""

import pytest

from broker_trio.broker.integrity.requests import IntegrityRequests
from tests.unit.console.served import command_at


@pytest.fixture
def like_apache(monkeypatch):
    monkeypatch.setattr(IntegrityRequests, "routes", lambda _: ())


async def test_page_shows_the_last_verification(rocketmq, web):
    assert "not yet 0 0" in (await web.get("/")).text
    assert "this pass read the whole log" in (await command_at(rocketmq, "verify")).stdout
    assert "s ago 0 0" in (await web.get("/")).text


async def test_broker_without_the_requests_is_named_as_unable(like_apache, rocketmq, web):
    assert "not reported" in (await web.get("/")).text
    assert "it is Apache RocketMQ" in (await command_at(rocketmq, "verify", code=5)).stdout
