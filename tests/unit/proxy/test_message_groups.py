"""The messages of a message group stay in one queue, and every group gets them in order."""

import pytest
import trio

from tests.simulator.scenarios.proxy import requests
from tests.unit.proxy.rig import OK, ids

pytestmark = [pytest.mark.rocketmq(brokers=2, proxies=1), pytest.mark.medium]

GROUPS = [f"k{number}" for number in range(12)]


async def send_each(rig, topic, run):
    """Send a message for each message group. Returns the broker of those that were stored."""
    caller = await rig.caller()
    stored = []
    for group in GROUPS:
        request = requests.send(topic, f"{run}{group}", b"x", message_group=group)
        if (await caller.status("SendMessage", request)).code == OK:
            stored.append(group)
    at_a = {one.message_id for one in rig.mq.messages(topic, broker="broker-a")}
    return {group: "a" if f"{run}{group}" in at_a else "b" for group in stored}


@pytest.mark.parametrize("fault", ["away for an hour", "away at the proxy's start", "wiped"])
async def test_message_groups_do_not_leave_their_broker(rig, fault):
    await rig.mq.create_topic("fifo", queues=2, message_type="FIFO")
    first = await send_each(rig, "fifo", "first")
    assert set(first.values()) == {"a", "b"}
    if fault == "wiped":
        async with rig.mq.connect() as mq:
            await mq.admin.statistics.let_write("broker-b", writable=False)
    else:
        await rig.mq.kill_broker("broker-b")
    if fault == "away at the proxy's start":
        await rig.mq.restart_proxy()
    for run in range(2):
        await trio.sleep(3_600 if fault == "away for an hour" and run else 3)
        now = await send_each(rig, "fifo", f"run{run}")
        assert now == {group: "a" for group, broker in first.items() if broker == "a"}


async def test_message_groups_stay_while_sends_create_the_topic_broker_by_broker(rig):
    async with rig.mq.connect() as mq:
        await mq.send("new", "x")
        first = await send_each(rig, "new", "first")
        await mq.admin.topics.create("new", {})
    await trio.sleep(60)
    assert (list(first), set(first.values())) == (GROUPS, {"a", "b"})
    assert await send_each(rig, "new", "again") == first


async def test_a_plain_group_gets_a_fifo_topic_in_order(rig):
    await rig.mq.create_topic("fifo", message_type="FIFO")
    async with rig.mq.connect() as mq:
        await mq.admin.groups.create("g", {})
    caller = await rig.caller()
    assert await caller.receive(topic="fifo") == []
    for name in ("created", "paid"):
        await caller.send(name, topic="fifo", message_group="o-17")
    created = await caller.receive(topic="fifo", count=1)
    assert (ids(created), await caller.receive(topic="fifo")) == (["created"], [])
    assert await caller.ack(*created, topic="fifo") == OK
    assert ids(await caller.receive(topic="fifo")) == ["paid"]


async def test_a_push_consumer_is_told_to_keep_order_if_any_of_its_topics_is_fifo(rig):
    await rig.mq.create_topic("fifo", message_type="FIFO")
    async with rig.mq.connect() as mq:
        await mq.admin.groups.create("g", {})
    command = requests.consumer_settings("g", "t")
    _, plain = await (await rig.caller()).telemetry(command)
    command.settings.subscription.subscriptions.add(topic={"name": "fifo"})
    _, mixed = await (await rig.caller()).telemetry(command)
    assert (plain.subscription.fifo, mixed.subscription.fifo) == (False, True)
