"""One message is skipped, sent back, dismissed, exported or found, and no other with it."""

import json

import pytest

from broker_trio.client.causes import mask_cause
from broker_trio.console.pages import groups
from tests.unit.console.pages.dead_letters import dead_letters
from tests.unit.console.served import ADMIN, SHOP, command_at, typed

pytestmark = pytest.mark.medium


REFUSED = [f"OSError: Connect call failed ('10.0.0.{n}', 543{n})" for n in (1, 2)]


def read_lines(text):
    return [json.loads(line) for line in text.splitlines()]


async def list_ids(web):
    """Of the waiting letters, the oldest first."""
    return (await web.get("/dead-letters/billing")).all(r'name="id" value="([^"]*)"')[::-1]


async def test_one_letter_goes_back_and_older_and_newer_ones_go_on_waiting(web, cluster, rocketmq):
    await dead_letters(cluster, "abcd")
    first, second, third, fourth = await list_ids(web)
    assert (
        f"send-back?group=billing&amp;id={second}" in (await web.get(f"/message?id={second}")).html
    )
    plan = await web.plan("send-back", group="billing", id=second)
    text = (await typed(plan, code=3)).stderr.splitlines()[0].partition("nothing done yet: ")[2]
    assert text.startswith("1 dead letter of group billing would go")
    assert text in plan.text
    assert "Done 1 dead letter of billing sent back" in (await web.confirm(plan)).text
    assert len(rocketmq.messages("%RETRY%billing")) == 1
    assert await list_ids(web) == [first, third, fourth]
    assert (
        "no waiting dead letter" in (await web.plan("send-back", group="billing", id=second)).text
    )
    await web.confirm(await web.plan("dismiss", group="billing", id=third))
    assert await list_ids(web) == [first, fourth]


async def test_an_export_has_the_selected_letters_as_the_command_prints_them(
    web, cluster, rocketmq, monkeypatch
):
    await dead_letters(cluster, ["no price", "too late", "no price"])
    first, second, third = await list_ids(web)
    for query, options, expected in (
        ("", [], [first, second, third]),
        ("cause=price", ["--cause", "price"], [first, third]),
        (f"id={second}&id={third}", ["--id", second, "--id", third], [second, third]),
    ):
        lines = read_lines((await web.get(f"/dead-letters/billing/export?{query}")).html)
        printed = await command_at(rocketmq, "dlq", "export", "billing", *options)
        assert lines == read_lines(printed.stdout)
        assert [one["offset_message_id"] for one in lines] == expected
    assert (lines[0]["cause"], lines[0]["body"]) == ("too late", "x")
    assert await list_ids(web) == [first, second, third]
    assert (await web.get("/dead-letters/billing/export?selected=1")).status == 400
    monkeypatch.setattr(groups, "EXPORT_BYTES_MAX", 1_000)
    refusal = await web.get("/dead-letters/billing/export?cause=price")
    assert len(read_lines((await typed(refusal)).stdout)) == 2


async def test_causes_that_differ_in_an_address_have_one_row_whose_links_select_both(web, cluster):
    await dead_letters(cluster, [*REFUSED, "HTTP 404", "HTTP 503", "no mailbox ada@example.org"])
    page = await web.get("/dead-letters/billing")
    assert page.all(r'<tr><td>(.*?)</td><td class="n">\d') == [
        "OSError: Connect call failed ('*', *)",
        "HTTP 404",
        "HTTP 503",
        "no mailbox ada@example.org",
    ]
    exported = await web.get(page.all(r'href="([^"]*export\?exact_cause=[^"]*)"')[0])
    assert [one["cause"] for one in read_lines(exported.html)] == REFUSED


@pytest.mark.parametrize(
    "particular",
    ["10.0.0.7:5432", "[fe80::1]:80", "0x7f3a2c", "ada@example.org", "7F000001" + "0A" * 12,
     "6f1c0a52-9d1e-4b5c-8a57-0c3f6f4a9b10"],
)  # fmt: skip
def test_an_address_or_id_is_masked(particular):
    assert mask_cause(f"error 1205 at {particular}: lost") == "error 1205 at *: lost"


@pytest.mark.rocketmq(brokers=2)
async def test_a_reset_of_one_queue_leaves_the_other_broker_alone(web, mq, rocketmq):
    await rocketmq.create_topic("orders")
    await mq.admin.groups.create("billing", {})
    puller = mq.pull("billing")
    queues = await puller.queues("orders")
    for queue in queues:
        await mq.send("orders", "x", queue=queue)
        await puller.commit(queue, 0)
    fields = {"group": "billing", "topic": "orders", "to": "last", "queue": "0"}
    assert "broker-a and broker-b each have" in (await web.plan("reset-offset", **fields)).text
    plan = await web.plan("reset-offset", **fields, broker="broker-b")
    assert "1 to be skipped" in (await typed(plan, code=3)).stderr
    await web.confirm(plan)
    assert [await puller.committed(queue) for queue in queues] == [0, 1]


SKIP = {"group": "billing", "topic": "orders", "broker": "broker-a", "queue": "0"}


async def test_a_skip_never_moves_a_group_back_that_has_gone_on(web, cluster):
    await dead_letters(cluster, "abc")
    await cluster.commit(0)
    stale = await web.plan("skip-message", **SKIP, offset="0")
    assert "1 to be skipped" in (await typed(stale, code=3)).stderr
    await cluster.commit(2)
    assert "Failed group billing has passed offset 0" in (await web.confirm(stale)).text
    assert (await cluster.admin.offsets.lag("billing")).messages == 1
    await web.confirm(await web.plan("skip-message", **SKIP, offset="2"))
    assert (await cluster.admin.offsets.lag("billing")).messages == 0


@pytest.mark.rocketmq(accounts=[ADMIN, SHOP, {"name": "guest", "secret": "a long enough secret"}])
async def test_skipping_and_exporting_need_the_rights_of_their_commands(web, mq, rocketmq):
    await rocketmq.create_topic("orders")
    await mq.send("orders", "secret body")
    async with mq.subscribe("orders", group="billing", start="first") as messages:
        (await anext(messages)).reject("bad")
        await messages.caught_up()
    await mq.send("orders", "x")
    await web.sign_in(SHOP)
    assert "secret body" in (await web.get("/dead-letters/billing/export")).html
    assert "Failed" in (await web.confirm(await web.plan("skip-message", **SKIP, offset="1"))).text
    assert (await mq.admin.offsets.lag("billing")).messages == 1
    await web.sign_in({"name": "guest", "secret": "a long enough secret"})
    assert (await web.get("/dead-letters/billing/export")).status == 403
