"""What the pages show of a cluster, also of a broken one."""

import json
import socket

import pytest
import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.routes.calls import Calls
from broker_trio.console import site
from broker_trio.model.codes import RequestCode
from broker_trio.model.topic import TopicConfig
from broker_trio.ops.connection.target import ClusterTarget
from broker_trio.ops.drill.page import page
from broker_trio.ops.drill.report import document
from broker_trio.ops.drill.verdict import outcome_of
from broker_trio.ops.status.gather import fetch_status
from broker_trio.ops.status.text import summarize
from broker_trio.ops.views import overview
from broker_trio.ops.views.clients import members_of
from tests.unit.console.pages.dead_letters import dead_letters
from tests.unit.console.served import served
from tests.unit.ops.drill.drills import Made
from tests.waiting import until

pytestmark = pytest.mark.medium


two_brokers = pytest.mark.rocketmq(brokers=2)
EMPTY = {
    "/": "No failover so far",
    "/topics": "No topic yet Create one",
    "/topics?q=x": "Nothing matches “x” Show all",
    "/groups": "broker-trio consume TOPIC",
    "/dead-letters": "No dead letters",
    "/timers": "broker-trio produce TOPIC --delay",
    "/timers?key=x": "Nothing matches “x” Show all",
    "/transactions": "No transaction is open",
    "/transactions?group=x": "Nothing matches “x” Show all",
    "/clients": "Give producers and consumers these nameservers",
    "/accounts": "broker-trio up --secure",
    "/drills": "Set drills in the console's settings",
    "/message": "A key needs its topic",
    "/search?q=x": "No topic or group",
}


async def shop(cluster):
    """billing has no members and lag, audit has dead letters, idle has not started."""
    await cluster.topic("orders", 2)
    for group in ("billing", "audit", "idle"):
        await cluster.admin.groups.create(group, {})
    for broker in cluster.brokers:
        for number in range(3):
            message_id = await cluster.send("orders", b"%d" % number, broker=broker)
            await cluster.kill_off("audit", message_id, cause="no price" if number else "too late")
        await cluster.commit(1, broker=broker)


@pytest.mark.rocketmq(proxies=1)
async def test_picture_shows_a_proxy(web, rocketmq):
    with trio.fail_after(60):
        while f"gRPC proxy {rocketmq.proxy}" not in (await web.get("/")).text:
            pass  # until its first heartbeat
    await rocketmq.kill_proxy()
    assert "gRPC clients cannot connect from here" in (await web.get("/")).text


async def test_empty_pages_say_what_to_do(web):
    for path, expected in EMPTY.items():
        response = await web.get(path)
        assert (response.status, expected in response.text) == (200, True), response.text


async def test_unknown_names_and_bad_parameters_say_what_to_do(web, cluster):
    await cluster.topic("orders")
    for path, status, expected in (
        ("/topics/nope", 404, "broker-trio topic list"),
        ("/groups/nope", 404, "broker-trio group list"),
        ("/dead-letters/nope", 404, "broker-trio group list"),
        ("/message?id=nope", 404, "--topic TOPIC"),
        ("/message?key=o-17", 400, "the topic of key o-17"),
        ("/actions/failover", 404, "there are: send"),
        ("/drills/..", 404, "no report"),
        ("/nope", 404, "no page at this address"),
        ("/topics?page=-1", 400, "not a whole number"),
        ("/topics/orders/messages?at=a.b", 400, "link is damaged"),
        ("/topics/orders/messages?since=soon", 400, "is not a time"),
        ("/topics/orders/messages?since=2100-01-01", 200, "is in the future"),
        ("/topics/orders/messages?sql=a+%3D", 400, "SQL"),
        (f"/topics/orders/messages?until={'9' * 50}d&at=broker-a.0.0.{'9' * 30}", 200, "No mess"),
    ):
        response = await web.get(path)
        assert (response.status, expected in response.text) == (status, True), response.text


@two_brokers
async def test_pages_show_topics_groups_and_dead_letters(web, cluster):
    await shop(cluster)
    assert "orders 4 6 0" in (await web.get("/topics")).text
    text = (await web.get("/topics/orders")).text
    assert "billing 4 0 0" in text
    assert "broker-b 0 0 3 3" in text
    text = (await web.get("/groups")).text
    assert "billing nobody online orders 0 4 0 0 audit dead letters 0 0 0 6 idle offline" in text
    assert "audit 6 6" in (await web.get("/dead-letters")).text
    assert (
        "no price 4 Send back · Dismiss · Export too late 2"
        in (await web.get("/dead-letters/audit")).text
    )
    text = (await web.get("/")).text
    assert all(address in text for address in cluster.rocketmq.addresses.values())
    assert "group billing has 4 messages waiting: no member is online" in text
    assert "Dead letters 6" in text
    assert "checks passed" in text
    assert "billing" in (await web.get("/search?q=BILL")).text


@two_brokers
async def test_first_page_has_the_whole_answer_of_status(web, cluster, rocketmq):
    await shop(cluster)
    await rocketmq.kill_broker("broker-b")

    async def has_left_the_routes():
        return len(await cluster.admin.brokers.replicas()) <= 1

    await until(has_left_the_routes)
    target = ClusterTarget(tuple(rocketmq.nameservers), 30)
    status = await fetch_status(Cluster(cluster.calls, cluster.nameservers), target, within_s=30)
    text = (await web.get("/")).text
    assert f"{summarize(status).capitalize()} " in text
    assert status.next_command in text
    assert "Missing broker-b" in text
    assert [one for one in status.concerns if one.text not in text] == []


async def test_every_cause_of_dead_letters_can_be_reached(web, cluster):
    causes = [f"no price for {first}{second}" for first in "wxyz" for second in "stuvwxyz"][:31]
    await dead_letters(cluster, causes)
    first = await web.get("/dead-letters/billing")
    assert "1 to 20 of 31" in first.text
    pages = (first, await web.get(first.next))
    assert sorted(one for each in pages for one in each.all("<tr><td>(.*?)</td>")) == causes


async def test_group_page_shows_the_diagnosis_and_who_holds_which_queue(web, cluster, mq):
    await shop(cluster)
    response = await web.get("/groups/billing")
    assert 'class="note fail"' in response.html
    assert "online" in response.text
    async with mq.subscribe("orders", group="billing"):

        async def shows_the_member():
            return f"queue 1 {mq.client_id}" in (await web.get("/groups/billing")).text

        await until(shows_the_member, pause_s=0.05)
        assert f"billing consumer {mq.client_id}" in (await web.get("/clients")).text


async def test_group_page_draws_the_balance(web, cluster):
    await cluster.topic("orders")
    for _ in range(4):
        await cluster.send("orders", b"x")
    await cluster.admin.groups.create("billing", {})
    offsets = cluster.admin.offsets
    await offsets.reset("billing", await offsets.plan_reset("billing", "orders", 3))
    response = await web.get("/groups/billing")
    assert "orders 4 stored" in response.text
    assert "Done 0 Waiting 1 In flight 0" in response.text
    assert "Skipped: 3 passed by a reset." in response.text
    parts = response.all(r'<rect class="(is-\w+" x="[^"]*" width="[^"]*)"')
    assert parts == ['is-waiting" x="0.0%" width="25.5%', 'is-skipped" x="25.5%" width="74.5%']


async def test_group_of_a_misspelt_topic_is_not_up_to_date(web, cluster, mq):
    await cluster.topic("orders")
    asked = Cluster(cluster.calls, cluster.nameservers)
    await cluster.admin.groups.create("billing", {})
    async with mq.subscribe("orders", group="audit"), mq.subscribe("ordres", group="billing"):
        with trio.fail_after(60):
            while "ordres 1" not in (text := (await web.get("/groups")).text):
                pass  # until its first heartbeat
        assert "billing unknown topic ordres 1 0 0 0 audit up to date" in text
        assert await overview.group_rows(asked) == await overview.groups_one_by_one(asked)


async def test_pages_show_timers_and_transactions(web, cluster, mq):
    async def unknown(_message):
        return None

    await cluster.topic("orders")
    receipt = await mq.send("orders", "later", delay="2h", keys=["o-17"])
    assert f"orders {receipt.message_id} o-17 Cancel" in (await web.get("/timers")).text
    mq.answer_checks("orders", unknown, group="checkout")
    async with mq.transaction("orders", "half"):
        response = await web.get("/transactions")
        assert "open orders checkout" in response.text
        (half,) = response.all(r'href="(/message\?[^"]*)"')
        assert "it is an undecided transaction" in (await web.get(half)).text


async def test_drills_are_listed_and_their_reports_sandboxed(rocketmq, tmp_path):
    directory = Made().directory()
    outcome = outcome_of(directory)
    for name, content in (("run-1", json.dumps(document(directory.run, outcome))), ("run-2", "[")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "report.json").write_text(content)
    (tmp_path / "run-1" / "report.html").write_text(page(directory.run, outcome, None, []))
    async with served(rocketmq, drills=str(tmp_path)) as web:
        text = (await web.get("/drills")).text
        assert "Kill the master pass" in text
        assert "3.21 s 3.30 s 0 of 417" in text
        assert "run-2 : its report.json cannot be read" in text
        report = await web.get("/drills/run-1")
        assert report.headers["content-security-policy"].startswith("sandbox; default-src 'none'")
        assert report.html == page(directory.run, outcome, None, [])


@two_brokers
async def test_overview_agrees_with_the_requests_of_the_commands(cluster, mq):
    await shop(cluster)
    dead = await cluster.admin.dead_letters.of("audit")
    await anext(cluster.admin.dead_letters.send_back(dead, per_s=100))
    asked = Cluster(cluster.calls, cluster.nameservers)
    async with mq.subscribe("orders", group="idle"):
        topics = await overview.topics_one_by_one(asked, system=False)
        assert await overview.topic_rows(asked, with_times=True) == topics
        groups = await overview.group_rows(asked)
        assert groups == await overview.groups_one_by_one(asked)
        (expected,) = [one for one in await members_of(asked) if one.kind == "consumer"]
        (found,), _ = await overview.consumer_rows(asked)
        assert found._replace(address=expected.address) == expected  # one for each broker
    assert [(row.lag, row.members, row.dead_waiting) for row in groups.rows] == [
        (1, 0, 5), (4, 0, 0), (6, 1, 0),
    ]  # fmt: skip


@pytest.mark.slow
async def test_lists_work_with_a_broker_that_lacks_the_overview(web, cluster, monkeypatch):
    await shop(cluster)
    paths = ("/topics", "/groups", "/dead-letters", "/clients")
    before, ask = [(await web.get(path)).text for path in paths], Calls.ask

    def ask_like_apache(self, address, code, *arguments, **named):
        return ask(
            self, address, 26_999 if code == RequestCode.OVERVIEW else code, *arguments, **named
        )

    monkeypatch.setattr(Calls, "ask", ask_like_apache)
    assert [(await web.get(path)).text for path in paths] == before


@pytest.mark.slow
async def test_requests_of_a_page_do_not_grow_with_topics_and_groups(web, cluster, monkeypatch):
    await shop(cluster)
    parts, asked, ask = cluster.rocketmq.parts(), [], Calls.ask
    message_id = await cluster.send("orders", b"x")
    paths = [*EMPTY, "/topics/orders", "/groups/billing", f"/message?id={message_id}"]

    def counted(self, address, code, *arguments, **named):
        asked.append(code)
        return ask(self, address, code, *arguments, **named)

    monkeypatch.setattr(Calls, "ask", counted)
    counts = []
    for total in (30, 120):
        for number in range(total):
            parts.topics.put(TopicConfig(f"t{number:03}"))
            parts.groups.find_or_create(f"g{number:03}")
            parts.offsets.commit(f"g{number:03}", "orders", 0, 0)
        await parts.registrar.synced()
        asked.clear()
        assert {(await web.get(path)).status for path in paths} == {200}
        counts.append(len(asked))
    assert counts[0] == counts[1]
    second = await web.get((await web.get("/topics?q=T")).next)
    assert (second.path, "51 to 100 of 120" in second.text) == ("/topics?q=T&page=2", True)


@two_brokers
@pytest.mark.slow
@pytest.mark.parametrize("fault", ["killed", "silent"])
async def test_pages_show_the_rest_and_name_a_broker_that_is_down(rocketmq, cluster, fault):
    await shop(cluster)
    async with served(rocketmq, timeout_s=30 if fault == "killed" else 2) as web:
        await web.get("/topics")
        if fault == "silent":
            rocketmq.partition("broker-b")
        else:
            await rocketmq.kill_broker("broker-b")

            async def has_left_the_routes():
                return len(await cluster.admin.brokers.replicas()) <= 1

            await until(has_left_the_routes)
        for path, rest in {
            "/": rocketmq.address,
            "/topics": "orders 2 3",
            "/topics/orders": "billing 2",
            "/topics/orders/messages": "broker-a queue 0 · offset 2",
            "/topics/orders/messages?since=1h": "broker-a queue 0 · offset 2",
            "/groups": "billing nobody online",
            "/groups/billing": "orders broker-a queue 0",
            "/dead-letters/audit": "no price 2",
            "/timers": "Pending timers",
            "/clients": "Clients",
        }.items():
            text = (await web.get(path)).text
            assert "This page is incomplete broker-b :" in text, text
            assert rest in text, text


async def test_page_without_a_nameserver_says_what_to_do(web, rocketmq):
    await rocketmq.kill_nameserver()
    response = await web.get("/topics")
    assert response.status == 502
    assert "no nameserver responds" in response.text
    assert response.command == f"broker-trio doctor -n {rocketmq.nameserver}"


async def test_work_on_a_page_stops_when_its_browser_leaves(rocketmq, monkeypatch):
    began, ended = trio.Event(), trio.Event()

    async def endless(_visit):
        began.set()
        try:
            await trio.sleep_forever()
        finally:
            ended.set()

    monkeypatch.setitem(site.PAGES, "GET /topics", endless)
    monkeypatch.setattr(site, "PAGE_S_MAX", 3_600)
    async with served(rocketmq) as web:
        with socket.create_connection(("127.0.0.1", int(web.address.split(":")[1]))) as browser:
            browser.sendall(b"GET /topics HTTP/1.1\r\nhost: localhost\r\n\r\n")
            await began.wait()
        with trio.fail_after(60):
            await ended.wait()
