"""A page or a file of the console that lacks something never looks whole."""

import pytest

from broker_trio.client.admin.partial import report_problems
from broker_trio.console.pages import actions, groups, lists
from tests.waiting import until

from .pages.dead_letters import dead_letters
from .served import served

pytestmark = pytest.mark.medium


async def lose_broker_b(rocketmq, cluster):
    async def has_left_the_routes():
        return len(await cluster.admin.brokers.replicas()) <= 1

    await rocketmq.kill_broker("broker-b")
    await until(has_left_the_routes)


@pytest.mark.rocketmq(brokers=2)
async def test_new_console_names_a_broker_that_has_left_and_exports_nothing(rocketmq, cluster):
    await dead_letters(cluster, ["too late"])
    await cluster.kill_off("billing", await cluster.send("orders", b"x", broker="broker-b"))
    await lose_broker_b(rocketmq, cluster)
    async with served(rocketmq) as web:
        text = (await web.get("/transactions")).text
        export = await web.get("/dead-letters/billing/export")
    assert "This page is incomplete broker-b :" in text
    assert "No transaction is open" not in text
    assert (export.status, "the file would lack broker-b" in export.text) == (502, True)


async def test_export_fails_if_a_broker_is_lost_meanwhile(web, cluster, monkeypatch):
    export_letters = groups.export_letters

    async def export_and_lose(*arguments):
        await export_letters(*arguments)
        report_problems({"broker-b": "no response"})

    await dead_letters(cluster, ["too late"])
    monkeypatch.setattr(groups, "export_letters", export_and_lose)
    export = await web.get("/dead-letters/billing/export")
    assert (export.status, "the file would lack broker-b" in export.text) == (502, True)


async def test_action_that_misses_a_broker_is_not_done(web, cluster, monkeypatch):
    apply_pause = actions.apply_pause

    async def apply_and_lose(*arguments):
        report_problems({"broker-b": "no response"})
        return await apply_pause(*arguments)

    await cluster.admin.groups.create("billing", {})
    monkeypatch.setattr(actions, "apply_pause", apply_and_lose)
    result = await web.confirm(await web.plan("pause-group", group="billing"))
    assert "the action is incomplete: broker-b: no response" in result.text


async def test_lists_say_where_they_are_cut(web, cluster, mq, monkeypatch):
    await dead_letters(cluster, ["too late"] * 3)
    await cluster.topic("old-orders")
    for _ in range(3):
        await mq.send("orders", "later", delay="1h")
    cuts = {
        "/timers": "timers : only the first 2",
        "/search?q=orders": "matching topics : only the first 1",
        "/dead-letters/billing": "causes : only the newest 2",
    }
    for path in cuts:
        assert "incomplete" not in (await web.get(path)).text
    monkeypatch.setattr(lists, "ROWS_A_PAGE", 2)
    monkeypatch.setattr(lists, "MATCHES_MAX", 1)
    monkeypatch.setattr(groups, "COUNTED_MAX", 2)
    for path, cut in cuts.items():
        assert f"This page is incomplete {cut}" in (await web.get(path)).text


async def test_search_by_key_that_is_cut_says_so_also_with_a_text(web, cluster):
    await cluster.topic("orders")
    for number in range(70):
        await cluster.send("orders", b"later" if number else b"first", key="o-17")
    for query in ("key=o-17", "key=o-17&text=first"):
        text = (await web.get(f"/topics/orders/messages?{query}")).text
        assert "This page is incomplete messages : there are more" in text
    assert "No message in the part that could be read" in text
