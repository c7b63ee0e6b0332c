"""Operators create, list, diagnose and reset lite topics, by the command and by the console."""

import json
import shlex
from functools import partial

import pytest
import trio

from broker_trio.client.errors import BatchFailed, BrokerRefused, NotAllowed
from broker_trio.model.codes import RequestCode
from broker_trio.model.route import MessageQueue
from broker_trio.ops.diagnosis.facts import GroupFacts, LiteFacts, LiteSample
from broker_trio.ops.diagnosis.judge import judge
from broker_trio.ops.diagnosis.lite import lite_topics
from broker_trio.ops.views.balances import balance_text
from broker_trio.wire.balance import Balance
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.group import GroupDeletion
from broker_trio.wire.bodies.offsets import OffsetWrapper
from broker_trio.wire.bodies.topic_config import TopicDeletion
from broker_trio.wire.lite import headers
from broker_trio.wire.lite.listing import LiteProgress
from broker_trio.worker import Worker
from tests.unit.console.served import ADMIN, command_at, typed
from tests.waiting import async_wait_for, until

pytestmark = pytest.mark.slow
READER = {
    "name": "reader",
    "secret": "the secret of the reader",
    "allow": [{"topic": "chats", "actions": ["Get"]}, {"group": "bots", "actions": ["Get"]}],
}


async def fill(mq, **counts):
    await mq.admin.lite.create_parent("chats", queues=2)
    await mq.admin.lite.create_group("bots", "chats")
    for name, count in counts.items():
        for number in range(count):
            await mq.send("chats", f"{name} {number}", lite_topic=name)


async def run_json(rocketmq, *words, code=0):
    return json.loads((await command_at(rocketmq, *words, "--json", code=code)).stdout)


async def consume(mq, name, count):
    async with mq.subscribe_lite("chats", group="bots", lite_topics=[name]) as chats:
        for _ in range(count):
            async with await anext(chats):
                pass


async def causes_of(rocketmq, *words):
    found = await run_json(rocketmq, "group", "why", "bots", *words, code=None)
    assert found["unchecked"] == []
    return {(cause["kind"], cause["level"]): cause["evidence"] for cause in found["causes"]}


async def test_commands_create_a_parent_and_change_its_group(rocketmq):
    await command_at(rocketmq, "topic", "create", "chats", "--lite", "--lite-expiration", "12h")
    create = ("group", "create", "bots", "--lite-parent", "chats")
    for mode in ("wildcard", "exclusive"):
        await command_at(rocketmq, *create, "--lite-mode", mode)
        await command_at(rocketmq, *create, "--retries", "3")
        (row,) = (await run_json(rocketmq, "group", "describe", "bots"))["brokers"]
        assert (row["lite_parent"], row["lite_mode"], row["ordered"]) == ("chats", mode, True)
    (parent,) = (await run_json(rocketmq, "topic", "lite"))["parents"]
    assert parent == {
        "topic": "chats", "broker": "broker-a", "expiration_minutes": 720, "groups": ["bots"],
        "lite_topics": 0,
    }  # fmt: skip


async def test_bad_input_is_refused_with_its_cause(rocketmq, mq, cluster):
    await fill(mq)
    await mq.admin.lite.create_parent("jobs")
    await cluster.topic("orders")
    await mq.admin.groups.create("billing", {})
    await cluster.commit(0)
    for command, cause in {
        "topic create x --lite --lite-expiration 31d": "up to 30d",
        "topic create x --lite-expiration 1h": "needs --lite",
        "group create x --lite-parent orders": "no parent of lite topics",
        "group create billing --lite-parent chats": "consumes orders in another way",
        "group create x --lite-parent absent": "topic create absent --lite",
        "message send orders x --lite-topic ada": "topic create NAME --lite",
        "group change billing --lite-mode wildcard": "consumes no lite topics",
        "consume orders --lite-topic ada": "no parent of lite topics",
        "consume jobs --lite-topic ada --group bots": "bound to chats",
        "message peek chats --lite-topic a.b": "characters other than",
        "topic lite orders": "no parent of lite topics",
        "topic lite jobs --group bots": "bound to chats",
        "topic lite jobs --largest": "needs a group",
        "offset reset bots chats --lite-topic absent --to first": "no lite topic absent",
        "offset reset bots chats --queue 0 --to first": "not queues",
    }.items():
        result = await command_at(rocketmq, *command.split(), code=None)
        assert result.exit_code != 0, command
        assert cause in result.output, command
    assert "lite_parent" not in str(await run_json(rocketmq, "group", "describe", "billing"))


@pytest.mark.rocketmq(brokers=2)
async def test_pages_have_every_name_of_every_broker_once(rocketmq, mq):
    names = [f"-chat{number:02}" for number in range(12)]
    await fill(mq, **dict.fromkeys(names, 1))
    rows = []
    words = ["topic", "lite", "chats", "--limit", "5"]
    while words:
        page = await run_json(rocketmq, *words)
        rows += page["lite_topics"]
        more = (await command_at(rocketmq, *words)).stdout.partition("more: broker-trio ")[2]
        assert bool(more) == (page["next_after"] is not None)
        words = shlex.split(more)
    assert [row["name"] for row in rows] == names
    assert {row["broker"] for row in rows} == {"broker-a", "broker-b"}
    assert page["total"] == 12


async def test_search_takes_its_text_literally(rocketmq, mq):
    await fill(mq, a_b=1, axb=1, A_B=1)
    for text, expected in {"_": ["A_B", "a_b"], "a_": ["a_b"], "%": [], "é' OR 1": []}.items():
        page = await run_json(rocketmq, "topic", "lite", "chats", "--search", text)
        assert expected == [row["name"] for row in page["lite_topics"]]


async def test_lag_and_resets_count_each_lite_topic(rocketmq, mq):
    await fill(mq, ada=3, bob=2, unwanted=4)
    await consume(mq, "ada", 3)
    await consume(mq, "bob", 2)

    async def backlogs():
        (lag,) = (await run_json(rocketmq, "group", "lag", "bots"))["groups"]
        return lag["lag"], {row["name"]: row["backlog"] for row in lag.get("lite_topics", ())}

    assert await backlogs() == (0, {})
    reset = ("offset", "reset", "bots", "chats")
    await command_at(rocketmq, *reset, "--lite-topic", "ada", "--to-offset", "1", "--yes")
    await command_at(rocketmq, *reset, "--lite-topic", "ada", "--to-offset", "4", "--yes", code=1)
    await mq.send("chats", "later", lite_topic="bob")

    async def backlogs_follow_the_reset():
        return await backlogs() == (3, {"ada": 2, "bob": 1})

    await until(backlogs_follow_the_reset, pause_s=0.1)
    assert "the largest backlogs" in (await command_at(rocketmq, "group", "lag", "bots")).stdout
    refused = await command_at(rocketmq, *reset, "--to", "last", code=3)
    assert "skips 3 messages" in refused.output
    await command_at(rocketmq, "group", "delete", "bots", code=3)
    await command_at(rocketmq, *reset, "--to", "last", "--yes")
    assert await backlogs() == (0, {})


async def test_why_names_the_lite_topics_that_stand_still(rocketmq, mq):
    await fill(mq, held=2, failed=1, paused=1, left=1, Typo=1)
    await consume(mq, "left", 1)
    await mq.send("chats", "later", lite_topic="left")
    names = ["held", "failed", "paused", "typo"]
    options = {"concurrency": 8, "retry_delay": "1h"}
    async with mq.subscribe_lite("chats", group="bots", lite_topics=names, **options) as chats:
        received = {}
        while len(received) < 3:
            message = await anext(chats)
            received.setdefault(message.lite_topic, message)
        async with received["failed"] as message:
            message.retry()
        async with received["paused"] as message:
            message.suspend("1h")
        expected = {
            ("blocked_queue", "fail"): "held, with 2 unread messages: in flight",
            ("retries", "warn"): "failed, with 1 unread message: attempt 1 failed",
            ("suspended", "warn"): "paused, with 1 unread message: suspended for",
            ("no_subscriber", "warn"): "left has 1 unread message",
            ("no_subscriber", "info"): "Typo has 1 unread message",
        }

        async def find_all_causes():
            found = await causes_of(rocketmq, "--stuck-after", "1s")
            return None if found.keys() < expected.keys() else found

        causes = await async_wait_for(find_all_causes, "all causes", pause_s=0.2)
        assert causes.keys() == expected.keys()
        for cause, text in expected.items():
            assert causes[cause][-1].startswith(text)
        (lag,) = (await run_json(rocketmq, "group", "lag", "bots"))["groups"]
        assert [row["name"] for row in lag["lite_topics"]] == ["held", "failed", "left", "paused"]


async def test_why_finds_a_healthy_group_and_a_parent_that_is_none(rocketmq, mq):
    await fill(mq, ada=1)
    async with mq.subscribe_lite("chats", group="bots", lite_topics=["ada"]) as chats:
        async with await anext(chats):
            pass
        await chats.caught_up()
        assert (await run_json(rocketmq, "group", "why", "bots"))["healthy"]
    await mq.admin.topics.create("chats", {}, attributes="+message.type=NORMAL")
    assert ("not_a_parent", "fail") in await causes_of(rocketmq)


def test_why_reports_an_expiry_and_subscribers_that_do_not_pop():
    now_ms = 10_000_000
    progress = LiteProgress(offset=0, oldest_unread_ms=now_ms - 60_000, subscriber_count=1)
    balance = Balance(topic="chats", stored=5, waiting=2, skipped={"expired": 3})
    facts = GroupFacts("bots", now_ms, balances={"chats": balance}, consumed_per_s=0.1)
    facts.offsets = {MessageQueue("chats", "broker-a", 0): OffsetWrapper(in_flight=0, lag=2)}
    facts.lite = LiteFacts("chats", samples=[LiteSample("ada", 2, progress)])
    stuck, expired = judge(facts).causes
    assert (stuck.kind, expired.kind) == ("stuck_member", "expired_unread")
    assert "expired with 3 messages" in expired.text
    balance.delivered_ago_ms = 100
    assert [cause.kind for cause in judge(facts).causes] == ["expired_unread"]


async def test_console_creates_a_parent_and_a_group_as_its_commands_do(rocketmq, web):
    plan = await web.plan("create-topic", topic="chats", kind="lite", expiration="2h")
    await web.confirm(plan)
    await typed(plan)
    plan = await web.plan("create-lite-group", group="bots", topic="chats", mode="wildcard")
    await web.confirm(plan)
    (row,) = (await run_json(rocketmq, "group", "describe", "bots"))["brokers"]
    assert row["lite_mode"] == "wildcard"
    await typed(plan)
    (parent,) = (await run_json(rocketmq, "topic", "lite"))["parents"]
    assert (parent["expiration_minutes"], parent["groups"]) == (120, ["bots"])
    assert (await web.plan("create-topic", topic="x", kind="lite", expiration="1s")).status == 400


async def test_console_pages_and_searches_and_keeps_text_as_text(mq, web):
    await fill(mq, **{f"chat-{number:02}": 1 + (number == 55) for number in range(60)})
    assert 'href="/topics/chats/lite"' in (await web.get("/topics/chats")).html
    assert "/topics/chats/lite?group=bots" in (await web.get("/groups/bots")).html

    def names_on(page):
        return page.all(r'<td class="name"><a [^>]*>([^<]*)</a>')

    first = await web.get("/topics/chats/lite")
    second = await web.get(first.next)
    assert names_on(first) + names_on(second) == [f"chat-{number:02}" for number in range(60)]
    assert second.next == ""
    assert names_on(await web.get("/topics/chats/lite?q=-07")) == ["chat-07"]
    assert names_on(await web.get("/topics/chats/lite?show=largest"))[0] == "chat-55"
    hostile = await web.get("/topics/chats/lite?q=%3Cimg%20src=x%3E&after=%22%3E%3Cimg")
    assert "<img src=x>" in hostile.text
    assert "<img" not in hostile.html.partition("<main")[2]


@pytest.mark.rocketmq(accounts=[ADMIN, READER])
async def test_lite_requests_need_rights_on_the_parent_and_the_group(rocketmq, mq):
    await fill(mq, ada=1)
    await mq.admin.lite.create_group("secret", "chats")
    await mq.admin.lite.create_parent("jobs")
    client = {"parent_topic": "chats", "client_id": "c"}
    code = RequestCode
    async with rocketmq.connect(user="reader") as reader:
        assert (await reader.admin.lite.page("chats")).groups == ["bots"]
        ask = reader.session.calls.ask
        for request, header in (
            (code.GET_PARENT_TOPIC_INFO, headers.GetParentTopicInfoRequestHeader(topic="chats")),
            (code.GET_LITE_GROUP_INFO, headers.GetLiteGroupInfoRequestHeader(group="bots")),
            (
                code.GET_LITE_CLIENT_INFO,
                headers.GetLiteClientInfoRequestHeader(group="bots", **client),
            ),
        ):
            await ask(rocketmq.address, request, header)
        for request, fields in (
            (code.GET_BROKER_LITE_INFO, {}),
            (code.GET_PARENT_TOPIC_INFO, {"topic": "jobs"}),
            (code.GET_LITE_TOPIC_INFO, {"parentTopic": "jobs", "liteTopic": "a"}),
            (
                code.GET_LITE_CLIENT_INFO,
                {"parentTopic": "chats", "group": "secret", "clientId": "c"},
            ),
            (code.GET_LITE_GROUP_INFO, {"group": "secret"}),
            (code.TRIGGER_LITE_DISPATCH, {"group": "bots"}),
            (code.LIST_LITE_TOPICS, {"topic": "jobs"}),
            (code.READ_LITE_TOPIC, {"topic": "jobs", "liteTopic": "a", "offset": 0, "count": 1}),
            (code.LIST_LITE_TOPICS, {"topic": "chats", "group": "secret"}),
        ):
            with pytest.raises(NotAllowed):
                await ask(rocketmq.address, request, fields)
        for request, body in (
            (code.DELETE_TOPIC_IN_BROKER_LIST, TopicDeletion(["chats"])),
            (code.DELETE_SUBSCRIPTION_GROUP_LIST, GroupDeletion(["bots"])),
        ):
            with pytest.raises(NotAllowed):
                await ask(rocketmq.address, request, body=partial(encode_body, body))


async def test_commands_send_to_a_lite_topic(rocketmq, mq):
    await fill(mq)
    await command_at(rocketmq, "message", "send", "chats", "one", "--lite-topic", "ada")
    await command_at(rocketmq, "produce", "chats", "--lite-topic", "ada", input="two\nthree\n")
    await command_at(rocketmq, "produce", "chats", "--lite-topic", "a b", code=2)
    await command_at(rocketmq, "produce", "chats", "--lite-topic", "ada", "--delay", "1m", code=2)
    async with mq.subscribe_lite("chats", group="bots", lite_topics="ada") as chats:
        for body in (b"one", b"two", b"three"):
            async with await anext(chats) as message:
                assert message.body == body


async def test_why_names_messages_that_were_sent_without_a_lite_topic(rocketmq, mq):
    await command_at(rocketmq, "topic", "create", "chats", "--queues", "2")
    await mq.send("chats", "from before it became a parent")
    await command_at(rocketmq, "topic", "create", "chats", "--lite")
    await fill(mq, ada=1)
    await consume(mq, "ada", 1)

    async def warns():
        return ("no_lite_topic", "warn") in await causes_of(rocketmq)

    await until(warns, pause_s=0.1)  # the balance is an estimate until the index has caught up
    why = await command_at(rocketmq, "group", "why", "bots", code=1)
    assert "1 message without a lite topic" in why.stdout


def test_deleted_dead_letters_are_named_and_hide_no_message_without_a_lite_topic():
    balance = Balance(topic="chats", stored=3, acknowledged=2, dead=2, dead_deleted=2, unknown=1)
    balance.mark_estimates(["dead", "done"], 2)
    facts = GroupFacts("bots", now_ms=0, balances={"chats": balance}, lite=LiteFacts("chats"))
    assert [cause.kind for cause in lite_topics(facts)] == ["no_lite_topic"]
    assert "retention has deleted 2 of the group's dead letters" in balance_text(balance)


async def test_why_names_a_plain_consumer_in_a_lite_group(rocketmq, mq):
    await fill(mq, ada=1)
    async with mq.subscribe("chats", group="bots"):
        causes = await causes_of(rocketmq)
    assert "lite_handler" in causes["plain_consumer", "fail"][-1]


async def test_an_expiration_below_the_brokers_minimum_is_not_promised(rocketmq, mq):
    create = ("topic", "create", "chats", "--lite", "--lite-expiration")
    assert "15 min after the last send" in (await command_at(rocketmq, *create, "1m")).stdout
    assert "minimum" in (await command_at(rocketmq, "topic", "lite")).stdout
    assert (await run_json(rocketmq, "topic", "lite", "chats"))["expiration_minutes"] == 15
    assert "minimum" not in (await command_at(rocketmq, *create, "15m")).stdout
    assert (await mq.admin.statistics.settings("broker-a"))["minLiteTTl"] == "900000"


async def test_a_failure_and_its_dead_letter_name_the_lite_topic(rocketmq, mq, caplog):
    await fill(mq, ada=1)
    async with mq.subscribe_lite("chats", group="bots", lite_topics="ada", retries_max=0) as chats:
        async with await anext(chats):
            raise ValueError("cannot be handled")
        await chats.caught_up()
    assert "of chats, lite topic ada" in caplog.text
    peek = partial(command_at, rocketmq, "dlq", "peek", "bots", code=None)

    async def shows_the_dead_letter():
        return "chats/ada" in (await peek()).stdout

    await until(shows_the_dead_letter, pause_s=0.1)


async def test_converting_a_plain_topic_warns_and_can_be_undone(rocketmq, mq):
    await command_at(rocketmq, "topic", "create", "orders")
    await mq.send("orders", "plain")
    convert = ("topic", "create", "orders", "--lite")
    assert "stored messages (1)" in (await command_at(rocketmq, *convert, "--dry-run")).stdout
    undo = (await command_at(rocketmq, *convert)).stdout.partition("undo it: broker-trio ")[2]
    assert "warning" not in (await command_at(rocketmq, *convert)).stdout
    await command_at(rocketmq, *shlex.split(undo))
    assert (await run_json(rocketmq, "topic", "lite"))["parents"] == []


async def test_test_message_from_a_lite_topics_page_reaches_that_lite_topic(mq, web):
    await fill(mq)
    page = await web.get("/topics/chats/messages?lite=ada")
    (address,) = page.all(r'href="(/actions/send[^"]*)"')
    form = await web.get(address.replace("&amp;", "&"))
    assert form.all(r'name="lite" value="(\w*)"') == ["ada"]
    plan = await web.plan("send", topic="chats", lite="ada", body="hello")
    assert "would go to lite topic ada of chats" in plan.text
    assert "Done" in (await web.confirm(plan)).text
    await typed(plan)
    with trio.fail_after(30):
        await consume(mq, "ada", 2)


async def test_no_tool_sends_to_a_parent_without_a_lite_topic(rocketmq, mq, web):
    await fill(mq)
    cause = "is a parent of lite topics"
    with pytest.raises(BrokerRefused, match=cause):
        await mq.send("chats", "x")
    with pytest.raises(BatchFailed, match=cause) as failed:
        await mq.send_batch("chats", ["x", "y"])
    assert isinstance(failed.value.cause, BrokerRefused)
    assert cause in (await command_at(rocketmq, "message", "send", "chats", "x", code=1)).stderr
    assert cause in (await web.confirm(await web.plan("send", topic="chats", body="x"))).text
    assert (await mq.admin.topics.state("chats")).messages == 0


async def test_console_blames_the_request_for_a_group_that_is_not_bound(mq, web):
    await fill(mq)
    await mq.admin.groups.create("plain", {})
    unbound = await web.get("/topics/chats/lite?group=plain")
    assert unbound.status == 400
    assert "consumes no lite topics" in unbound.text
    assert (await web.get("/topics/chats/lite?group=absent")).status == 404


def make_worker():
    """A worker that names no lite topic, and the event of its first message."""
    app = Worker()
    handled = trio.Event()

    @app.lite_handler("chats", group="bots")
    async def handle(text: str) -> None:
        handled.set()

    return app, handled


async def paste_hint(rocketmq, text):
    await command_at(rocketmq, *shlex.split(text.split("`")[1])[1:])


async def test_worker_is_not_ready_until_its_hints_have_made_it_work(rocketmq, mq):
    app, handled = make_worker()
    with trio.fail_after(60):
        async with app.running(mq):
            await paste_hint(rocketmq, app.problems()[0])
            await until(lambda: "group create" in app.problems()[0])
            await paste_hint(rocketmq, app.problems()[0])
            await mq.send("chats", "hello", lite_topic="ada")
            await handled.wait()
            await until(lambda: not app.problems())


async def test_worker_without_lite_topics_in_a_shared_group_logs_the_fix(rocketmq, mq, caplog):
    await fill(mq, ada=1)
    app, handled = make_worker()
    with trio.fail_after(60):
        async with app.running(mq):
            assert "--lite-mode wildcard" in str(await causes_of(rocketmq))
            await paste_hint(rocketmq, caplog.text)
            await handled.wait()


@pytest.mark.rocketmq(brokers=2)
async def test_commands_read_one_lite_topic_and_move_no_offset(rocketmq, mq):
    await fill(mq, bob=3, ada=40, eve=3)
    await consume(mq, "ada", 38)
    await mq.send("chats", "bye", lite_topic="ada", tag="last")

    async def read(command):
        words = [*shlex.split(command), "--lite-topic", "ada"]
        return (await command_at(rocketmq, *words)).stdout.splitlines()

    assert await read("consume chats") == [*(f"ada {number}" for number in range(40)), "bye"]
    for _ in range(2):
        assert await read("consume chats --group bots") == ["ada 38", "ada 39", "bye"]
    assert await read("consume chats --count 1") == ["ada 0"]
    assert await read("consume chats --tag last") == ["bye"]
    assert await read("consume chats --sql 'TAGS IS NOT NULL'") == ["bye"]
    for option, offsets in {"": [39, 40], "--offset 7": [7, 8], "--offset 41": []}.items():
        lines = await read(f"message peek chats --json --count 2 {option}")
        assert offsets == [json.loads(line)["lite_offset"] for line in lines]
    table = (await command_at(rocketmq, "message", "peek", "chats")).stdout
    assert ["ada", "40"] in [line.split()[2:4] for line in table.splitlines()]


async def test_consume_follows_a_lite_topic_that_does_not_exist_yet(rocketmq, mq):
    await fill(mq, bob=1)

    async def send_slowly():
        for body in ("one", "two"):
            await trio.sleep(1.2)
            await mq.send("chats", body, lite_topic="ada")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send_slowly)
        words = ["consume", "chats", "--lite-topic=ada", "--follow", "--count=2"]
        assert (await command_at(rocketmq, *words)).stdout == "one\ntwo\n"


async def test_name_of_a_lite_topic_is_a_link_to_its_messages(web, mq):
    await fill(mq, bob=2, eve=2, joe=2, ada=30)
    path = "/topics/chats/messages?lite=ada"
    for listing in ("/topics/chats/lite", "/topics/chats/messages"):
        assert f'href="{path}"' in (await web.get(listing)).html
    first = await web.get(path)
    second = await web.get(first.next)
    assert first.previews + second.previews == [f"ada {number}" for number in range(30)][::-1]
    assert (await web.get(f"{path}&until=1h")).previews == []
    live = await web.get(f"{path}&live=1")
    for name in ("ada", "bob"):
        await mq.send("chats", f"new for {name}", lite_topic=name)
    assert (await web.get(live.next)).previews == ["new for ada"]
    assert "characters other than" in (await web.get(f"{path}.")).text
