"""Tests the gateway and the assistant together, with a real broker in this process: pytest"""

import asyncio

import assistant
import pytest
from gateway import open_gateway

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def broker(rocketmq_threaded):
    rocketmq_threaded.create_lite_group("assistants", "questions", wildcard=True)
    rocketmq_threaded.create_lite_group("gateways", "replies", exclusive=True)
    return rocketmq_threaded


@pytest.fixture
async def gateway(broker):
    async with broker.connect() as mq, assistant.app.running(mq), open_gateway(mq) as opened:
        yield opened


class Screen(asyncio.Queue):
    """What a user sees."""

    async def read(self, count):
        async with asyncio.timeout(60):
            return [(await self.get()).removeprefix("You asked: ") for _ in range(count)]


async def test_a_busy_conversation_keeps_its_order_and_delays_no_other(gateway, monkeypatch):
    busy = {"first"}
    think = assistant.think

    async def think_unless_busy(request):
        if request in busy:
            raise assistant.ModelBusy
        return await think(request)

    monkeypatch.setattr(assistant, "think", think_unless_busy)
    ada = Screen()
    bob = Screen()
    await gateway.connect("ada", ada.put)
    await gateway.connect("bob", bob.put)
    await gateway.ask("ada", "first")
    await gateway.ask("ada", "second")
    await gateway.ask("bob", "hello")
    assert await bob.read(1) == ["hello"]
    busy.clear()
    assert await ada.read(2) == ["first", "second"]


async def test_a_user_who_reconnects_elsewhere_gets_what_they_missed(broker, gateway):
    phone = Screen()
    await gateway.connect("ada", phone.put)
    await gateway.ask("ada", "seen")
    assert await phone.read(1) == ["seen"]
    await gateway.disconnect("ada")
    await gateway.ask("ada", "missed")

    async with broker.connect() as mq, open_gateway(mq) as other_gateway:
        tablet = Screen()
        await other_gateway.connect("ada", tablet.put)
        assert await tablet.read(1) == ["missed"]

        new_device = Screen()
        await gateway.connect("ada", new_device.put, replay=True)
        assert await new_device.read(2) == ["seen", "missed"]
