"""Sends to a known topic leave without a task, and get one only to wait or after a failure."""

import pytest
import trio

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.proxy.calls import produce
from broker_trio.proxy.cluster import send_window
from tests.simulator.scenarios.proxy import requests
from tests.unit.proxy.rig import OK

pytestmark = pytest.mark.rocketmq(proxies=1)


@pytest.fixture
async def caller(rig, monkeypatch):
    """A client that may have three sends under way, at a proxy that knows topic and master."""
    monkeypatch.setattr(send_window, "OWN_SENDS", 2)
    monkeypatch.setattr(send_window, "SHARED_SENDS", 1)
    caller = await rig.caller()
    await caller.send("first")
    return caller


async def count_tasks_of_five_sends(rig, caller):
    rig.mq.slow(0.1)
    async with trio.open_nursery() as nursery:
        for number in range(5):
            nursery.start_soon(caller.send, f"m{number}")
        await trio.sleep(0.05)
        return rig.app._tasks.busy


async def test_only_sends_beyond_the_window_have_a_task(rig, caller):
    assert await count_tasks_of_five_sends(rig, caller) == 2
    assert len(rig.mq.messages("t")) == rig.app.stats.messages_in == 6


async def test_send_that_waited_for_a_connection_leaves_the_window_free(rig, caller):
    rig.network.reset("proxy-1", "broker-a")
    await trio.sleep(0.01)
    await caller.send("on a new connection")
    assert await count_tasks_of_five_sends(rig, caller) == 2


@pytest.mark.rocketmq(proxies=1, brokers=2)
async def test_second_attempt_goes_to_another_broker(rig, caller):
    await rig.mq.kill_broker("broker-b")
    await trio.sleep(0.01)
    for name in ("a", "b"):
        await caller.send(name)
    assert len(rig.mq.messages("t", broker="broker-a")) == 3


async def test_each_message_of_a_request_is_stored_once(rig, caller):
    request = requests.send("t", "a")
    request.messages.extend(requests.send("t", "b").messages)
    response = await caller.call("SendMessage", request)
    assert [entry.status.code for entry in response.entries] == [OK, OK]
    assert sorted(one.message_id for one in rig.mq.messages("t")) == ["a", "b", "first"]


async def test_unreadable_response_fails_only_its_send(rig, caller, monkeypatch):
    def fail(*_):
        raise RemoteProtocolError("no number")

    monkeypatch.setattr(produce, "number_of", fail)
    status = await caller.status("SendMessage", requests.send("t", "m"))
    assert (status.code, "unreadable" in status.message) == (50001, True)
    assert len(rig.mq.messages("t")) == 2
