"""Drives the console of one `up --secure` in Chromium, while a shop's traffic runs.

BROKER_TRIO_SHOTS=DIRECTORY keeps a screenshot of every page.
"""

import json
import os
import re
import shutil
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

import cbor2
import pytest
import trio

from broker_trio import connect
from broker_trio.client import blocking
from broker_trio.ops.drill.page import page as report_page
from broker_trio.ops.drill.report import document
from broker_trio.ops.drill.series import series_of
from broker_trio.ops.drill.verdict import outcome_of
from broker_trio.testing import open_embedded
from tests.unit.cli.up.real_up import running
from tests.unit.client.admin.cluster import Running
from tests.unit.ops.drill.drills import FAULT_S, Made
from tests.unit.ops.ledger.ledgers import wall
from tests.waiting import until, wait_for

from .pages.transactions import give_up
from .served import SHOP, served

pytestmark = pytest.mark.slow

WAIT_MS = 120_000
FLAGS = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]  # fmt: skip
HOSTILE = "<img src=x onerror=alert(1)><script>alert(2)</script>"
PATIENT = {"call_timeout_s": 60, "send_timeout_s": 120, "nameserver_timeout_s": 30}
PHONE = {"width": 360, "height": 640}
LOOKS = {"light": ("light", 1280), "dark": ("dark", 1280), "phone": ("light", 400)}


def order(number):
    items = [{"sku": "tea-sencha-100g", "count": 1 + number % 3}]
    fields = {"order": f"o-{4700 + number}", "customer": ("ada", "grace", "edsger")[number % 3]}
    return json.dumps(fields | {"total": 12.5 + number % 40, "paid": True, "items": items})


class Shop:
    """A cluster with a healthy group, an absent one, dead letters, timers and a transaction."""

    def __init__(self, up):
        self.up, self.ready = up, up.line()
        self.url, self.ids = self.ready["console"], {}
        self.secret = Path(self.ready["access"]["secret_file"]).read_text().strip()
        self.filled, self.leaving = threading.Event(), threading.Event()

    def connect(self, **options):
        return connect(self.ready["nameservers"], **self.ready["access"], **PATIENT, **options)

    async def consume(self, subscription):
        async for message in subscription:
            async with message:
                if message.tag == "refund":
                    message.reject("no such invoice" if message.queue_offset % 3 else "too late")

    async def fill(self, mq):
        await mq.admin.accounts.apply([SHOP])
        for topic in ("orders", "payments", "shipments", "clicks", "odd"):
            await mq.admin.topics.create(topic, {"read_queue_nums": 2, "write_queue_nums": 2})
        for number in range(24):
            await mq.send("payments", order(number), tag="refund" if number % 2 else "charge")
            await mq.send("shipments", cbor2.dumps({"parcel": number, "to": "Oslo"}))
        for _ in range(12):
            await mq.send_batch("clicks", [b"/products/tea"] * 1_000)
        for hours in range(1, 5):
            await mq.send(
                "orders", "remind", tag="reminder", keys=[f"o-{hours}"], delay=f"{hours}h"
            )
        for name, body in {"hostile": HOSTILE, "large": bytes(range(256)) * (4 << 12)}.items():
            receipt = await mq.send(
                "odd", body, keys=HOSTILE.split(), properties={HOSTILE: HOSTILE}
            )
            self.ids[name] = f"{receipt.message_id}&topic=odd"
        await mq.admin.lite.create_parent("chats", queues=2, expiration_minutes=720)
        await mq.admin.lite.create_group("bots", "chats")
        for number in range(9):
            await mq.send("chats", "hello", lite_topic=f"chat-{number % 4}")
        await mq.admin.groups.create("warehouse", {})
        moves = await mq.admin.offsets.plan_reset("warehouse", "shipments", "first")
        await mq.admin.offsets.reset("warehouse", moves)

    async def run(self):
        async def undecided(_message):
            return None

        async with AsyncExitStack() as stack:
            mq = await stack.enter_async_context(self.connect(group="checkout"))
            await self.fill(mq)
            mq.answer_checks("orders", undecided, group="checkout")
            await stack.enter_async_context(mq.transaction("orders", order(0)))
            consumers = []
            for group, topic in (
                ("billing", "orders"),
                ("billing", "orders"),
                ("ledger", "payments"),
            ):
                member = await stack.enter_async_context(self.connect())
                subscription = member.subscribe(topic, group=group, start="first")
                consumers.append(await stack.enter_async_context(subscription))
            nursery = await stack.enter_async_context(trio.open_nursery())
            for subscription in consumers:
                nursery.start_soon(self.consume, subscription)

            async def has_dead_letters():
                return (await mq.admin.dead_letters.of("ledger")).waiting >= 12

            await until(has_dead_letters, pause_s=0.2)
            number = 0
            while not self.leaving.is_set():
                number += 1
                named = {
                    "tag": "paid",
                    "keys": [f"o-{4700 + number}"],
                    "properties": {"region": "eu"},
                }
                receipt = await mq.send("orders", order(number), timeout_s=120, **named)
                self.ids.setdefault("order", f"{receipt.message_id}&topic=orders")
                self.filled.set()
                await trio.sleep(0.25)
            nursery.cancel_scope.cancel()


@contextmanager
def shop_in(directory):
    """The drill's report is a made-up one, as in the tests of reports."""
    run, made = directory / "broker-trio" / "drills" / "kill_master", Made().directory()
    run.mkdir(parents=True)
    (run / "report.json").write_text(json.dumps(document(made.run, outcome_of(made))))
    series = series_of(made.run, made.samples, made.evidence, wall(FAULT_S))
    (run / "report.html").write_text(report_page(made.run, outcome_of(made), series, []))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_DATA_HOME", str(directory))
        options = ("--secure", "--pairs", "2", "--nameservers", "2", "--restart-after", "86400")
        with running(directory / "up", *options) as up:
            shop = Shop(up)
            traffic = threading.Thread(target=trio.run, args=(shop.run,), daemon=True)
            traffic.start()
            try:
                while not shop.filled.wait(1):
                    assert traffic.is_alive()
                yield shop
            finally:
                shop.leaving.set()
                traffic.join(120)


@pytest.fixture(scope="module")
def browser():
    api = pytest.importorskip("playwright.sync_api", reason="run: uv sync --group browser")
    program = shutil.which("chromium") or pytest.skip("chromium is not on PATH")
    api.expect.set_options(timeout=WAIT_MS)
    with api.sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=program, args=FLAGS, timeout=WAIT_MS)
        chromium.expect = api.expect
        yield chromium
        chromium.close()


@pytest.fixture(scope="module")
def shop(browser, tmp_path_factory):
    with shop_in(tmp_path_factory.mktemp("shop")) as found:
        yield found


@contextmanager
def opened(browser, shop, **options):
    """A page that has signed in by keyboard. It fails at an error, a dialog or another host."""
    context = browser.new_context(base_url=shop.url, ignore_https_errors=True, **options)
    context.set_default_timeout(WAIT_MS)
    page, problems = context.new_page(), []
    page.on("pageerror", problems.append)
    page.on("dialog", lambda dialog: (problems.append(dialog.message), dialog.dismiss()))
    page.on("console", lambda line: "Policy" in line.text and problems.append(line.text))
    page.on("request", lambda one: one.url.startswith(shop.url) or problems.append(one.url))
    try:
        page.goto("/topics")
        page.get_by_label("Account").focus()
        page.keyboard.type("admin")
        page.keyboard.press("Tab")
        page.keyboard.insert_text(shop.secret)
        page.keyboard.press("Enter")
        page.wait_for_url("/topics")
        yield page
        assert problems == []
    finally:
        context.close()


@pytest.fixture
def page(browser, shop):
    with opened(browser, shop) as signed_in:
        yield signed_in


def look_at(page, name):
    """Each look fits its width, and dark differs from light."""
    backgrounds = {}
    directory = os.environ.get("BROKER_TRIO_SHOTS")
    for look, (scheme, width) in LOOKS.items():
        width = width if directory else 400  # noqa: PLW2901 -- each resize makes Chromium draw the page
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate("document.documentElement.scrollWidth") <= width, (name, look)
        backgrounds[look] = page.evaluate("getComputedStyle(document.body).backgroundColor")
        if directory:
            page.screenshot(path=Path(directory, f"{name}-{look}.png"), full_page=True)
    assert backgrounds["light"] != backgrounds["dark"], name


def test_every_page_fits_a_phone_and_has_a_dark_look(page, shop):
    for name, (path, expected) in {
        "cluster": ("/", "in sync"),
        "events": ("/events", "Topic:orders"),
        "topics": ("/topics", "payments"),
        "topic": ("/topics/orders", "billing"),
        "messages": ("/topics/shipments/messages", '"parcel": 23'),
        "lite": ("/topics/chats/lite", "chat-3"),
        "lite-messages": ("/topics/chats/messages?lite=chat-3", "Messages of chat-3"),
        "dismiss": ("/actions/dismiss?group=ledger", "Cause contains"),
        "live": ("/topics/orders/messages?live=1", "tea-sencha"),
        "search": ("/topics/payments/messages?text=grace&since=1h", "Searched 24 of 24"),
        "find": ("/message", "Message id"),
        "message": (f"/message?id={shop.ids['order']}", '"customer": "grace"'),
        "binary": (f"/message?id={shop.ids['large']}", "binary, 4.0 MiB"),
        "hostile": (f"/message?id={shop.ids['hostile']}", HOSTILE),
        "groups": ("/groups", "nobody online"),
        "group": ("/groups/billing", "Held by"),
        "group-absent": ("/groups/warehouse", "broker-trio"),
        "dead-letter-list": ("/dead-letters", "ledger"),
        "dead-letters": ("/dead-letters/ledger", "no such invoice"),
        "timers": ("/timers", "o-4"),
        "transactions": ("/transactions", "checkout"),
        "clients": ("/clients", "producer"),
        "accounts": ("/accounts", "Topic:orders"),
        "drills": ("/drills", "Kill the master"),
        "report": ("/drills/kill_master", "The drill passed all"),
        "runbooks": ("/runbooks/", "BrokerMasterDown"),
        "runbook": ("/runbooks/BrokerMasterDown", "broker-trio pair status"),
        "matches": ("/search?q=in", "billing"),
        "empty": ("/topics?q=absent", "Nothing matches"),
        "failure": ("/topics/absent", "broker-trio topic list"),
        "action": ("/actions/reset-offset?group=warehouse&topic=shipments&to=last", "Reset to"),
    }.items():
        page.goto(path)
        assert expected in page.inner_text("main"), name
        look_at(page, name)
    page.get_by_role("button", name="Show the plan").click()
    page.get_by_text("24 to be skipped").wait_for()
    look_at(page, "plan")
    page.get_by_role("button", name="Sign out").click()
    page.wait_for_url("/sign-in")
    look_at(page, "sign-in")


def test_keyboard_reaches_the_search_and_skips_the_navigation(page):
    page.keyboard.press("/")
    page.keyboard.type("warehouse")
    page.keyboard.press("Enter")
    page.wait_for_url("/search?q=warehouse")
    for key in ("Tab", "Enter", "Tab", "Tab", "Tab", "Enter"):  # skip, all matches, table, group
        page.keyboard.press(key)
    page.wait_for_url("/groups/warehouse")


def test_following_adds_messages_as_text_and_pauses(browser, page, shop):
    async def send():
        async with shop.connect() as mq:
            await mq.send("odd", HOSTILE, tag="just-now")

    page.goto("/topics/odd/messages?live=1")
    sender = threading.Thread(target=trio.run, args=(send,))
    sender.start()
    sender.join()
    browser.expect(page.locator("#rows li").first).to_contain_text("just-now")
    browser.expect(page.locator("#rows li").first.locator("code")).to_have_text(HOSTILE)
    assert (page.locator("#rows li").count(), page.locator("#rows img").count()) == (3, 0)
    page.get_by_role("button", name="Pause").click()
    page.wait_for_function("() => loading === null")
    asked = []
    page.on("request", asked.append)
    page.wait_for_timeout(1_500)  # longer than the script's interval
    assert asked == []


def test_following_keeps_a_row_for_what_it_has_skipped_after_a_pause(browser, page, shop):
    with blocking.connect(shop.ready["nameservers"], **shop.ready["access"], **PATIENT) as mq:
        mq.wait(mq.client.admin.topics.create, "bursts", {})
        page.goto("/topics/bursts/messages?live=1")
        page.get_by_role("button", name="Pause").click()
        page.wait_for_function("() => loading === null")
        mq.send_batch("bursts", ["early"] * 100)
        page.get_by_role("button", name="Resume").click()
        browser.expect(page.locator("#rows li")).to_have_count(26)
        mq.send("bursts", "late")
    browser.expect(page.locator("#rows li").first).to_contain_text("late")
    browser.expect(page.locator("#rows .gap")).to_contain_text("75 messages skipped")
    browser.expect(page.locator("#feed")).to_contain_text("75 messages skipped so far")
    look_at(page, "live-skipped")


def test_form_that_is_too_large_keeps_what_was_typed(browser, page):
    page.goto("/actions/send?topic=orders")
    page.get_by_label("Body").fill("{" * 45_000)
    page.get_by_role("button", name="Show the plan").click()
    browser.expect(page.get_by_role("alert")).to_contain_text("may have 131072")
    assert len(page.get_by_label("Body").input_value()) == 45_000
    look_at(page, "form-too-large")


def is_on_screen(locator):
    """Whether all of an element can be seen without scrolling."""
    box, screen = locator.bounding_box(), locator.page.viewport_size
    return (
        box["x"] + box["width"] <= screen["width"] and box["y"] + box["height"] <= screen["height"]
    )


async def render_given_up_transaction():
    """Only a broker in this process can be made to give a transaction up at once."""
    async with open_embedded() as rocketmq, rocketmq.connect() as mq, served(rocketmq) as web:
        cluster = Running(rocketmq, mq)
        await cluster.topic("orders")
        await give_up(cluster, "PAID", group="marketplace-checkout")
        return (await web.get("/transactions")).html


def test_commit_and_roll_back_are_on_a_phones_screen(page):
    with ThreadPoolExecutor(1) as thread:
        html = thread.submit(trio.run, render_given_up_transaction).result()
    page.route("**/transactions", lambda route: route.fulfill(body=html, content_type="text/html"))
    page.goto("/transactions")
    look_at(page, "transactions-given-up")
    page.set_viewport_size(PHONE)
    for name in ("Commit", "Roll back"):
        assert is_on_screen(page.get_by_role("link", name=name)), name


def test_plot_of_a_drill_is_legible_on_a_phone(page):
    page.set_viewport_size(PHONE)
    page.goto("/drills/kill_master")
    assert page.locator("svg text").first.bounding_box()["height"] >= 9
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]


def test_search_goes_on_by_itself_and_more_is_loaded_in_place(browser, page):
    page.goto("/topics/clicks/messages?text=coffee")
    browser.expect(page.locator("#feed")).to_contain_text("Searched 12,000 of 12,000")
    page.goto("/topics/clicks/messages")
    page.get_by_role("link", name="Load more").click()
    browser.expect(page.locator("#rows li")).to_have_count(50)


def test_a_key_in_the_search_leads_to_its_message(browser, page):
    page.goto("/search?q=o-4701")
    look_at(page, "search-key")
    page.get_by_label("Topic of the message").fill("orders")
    page.get_by_role("button", name="Find the message").click()
    browser.expect(page.locator("#rows li")).to_contain_text('"order": "o-4701"')


@contextmanager
def consuming(shop, group, bodies, handler, **options):
    """Send the bodies to one queue of a new topic, which `group` consumes during the block."""
    with blocking.connect(shop.ready["nameservers"], **shop.ready["access"], **PATIENT) as mq:
        mq.wait(mq.client.admin.topics.create, group, {"read_queue_nums": 1, "write_queue_nums": 1})
        receipts = mq.send_batch(group, bodies, ordering_key="ada")
        with mq.subscribe(group, group=group, start="first", **options) as messages:
            mq.portal.start_task_soon(messages.subscription.each, handler)
            yield receipts


def test_the_diagnosis_opens_the_blocking_message_and_skips_it(browser, page, shop):
    handled = []

    async def handle(message):
        if message.body == b"poison":
            raise ValueError("no such account")
        handled.append(message.body)

    bodies = [b"poison", *(b"%d" % number for number in range(899))]
    with consuming(shop, "bookings", bodies, handle, ordered=True) as receipts:
        diagnosis = page.locator(".note", has_text="blocks an ordered queue")
        wait_for(lambda: page.goto("/groups/bookings") and diagnosis.count(), "the diagnosis", 240)
        assert set(re.findall("[0-9A-F]{32}", diagnosis.inner_text())) == {receipts[0].message_id}
        look_at(page, "group-blocked")
        page.get_by_role("link", name="Open the message").click()
        browser.expect(page.locator(".body")).to_have_text("poison")
        assert receipts[0].message_id in page.inner_text("main")
        page.go_back()
        page.get_by_role("button", name="Skip it").click()
        page.get_by_text("1 to be skipped").wait_for()
        look_at(page, "skip-plan")
        assert handled == []
        page.get_by_role("button", name="Skip it").click()
        page.get_by_role("link", name="Continue").wait_for()
        wait_for(lambda: handled == bodies[1:], "the rest, in order", 120)


def test_one_dead_letter_is_sent_back_and_a_selection_exported(browser, page, shop):
    attempts = []

    async def handle(message):
        attempts.append(message.body)
        if attempts.count(message.body) == 1:
            message.reject(f"no route to 10.0.0.{len(attempts)}:25")

    with consuming(shop, "mails", [b"ada", b"bob", HOSTILE], handle):
        rows = page.locator("#rows li")
        wait_for(lambda: page.goto("/dead-letters/mails") and rows.count() == 3, "letters", 120)
        for text in ("ada", "onerror"):
            rows.filter(has_text=text).get_by_label("Select").check()
        look_at(page, "dead-letters-selected")
        with page.expect_download() as download:
            page.get_by_role("button", name="Export the selected").click()
        lines = Path(download.value.path()).read_text().splitlines()
        assert {json.loads(line)["body"] for line in lines} == {"ada", HOSTILE}
        rows.filter(has_text="bob").get_by_role("link", name="Send this one back").click()
        page.get_by_role("button", name="Show the plan").click()
        look_at(page, "send-one-back")
        page.get_by_role("button", name="Send back").click()
        page.get_by_role("link", name="Continue").click()
        browser.expect(rows).to_have_count(2)
        wait_for(lambda: attempts[3:] == [b"bob"], "its second attempt", 120)


def test_action_works_without_javascript(browser, shop):
    with opened(browser, shop, java_script_enabled=False) as page:
        page.goto("/actions/send?topic=greetings")
        page.get_by_label("Body").fill("hello")
        page.get_by_role("button", name="Show the plan").click()
        page.get_by_role("button", name="Send").click()
        page.get_by_role("link", name="Continue").click()
        browser.expect(page.locator(".body")).to_have_text("hello")


def test_cluster_page_shows_a_failover_and_the_missing_replica(page, shop):
    option = [f"--{name.replace('_', '-')}={value}" for name, value in shop.ready["access"].items()]
    option += ["-n", ";".join(shop.ready["nameservers"])]
    assert shop.up.run("switchover", "broker-b/1", "broker-b/2", "--yes", *option).returncode == 0
    master = next(one for one in shop.ready["brokers"] if one["name"] == "broker-a")
    while page.goto("/") and not page.locator(".chart").count():  # the first minute must end
        page.wait_for_timeout(500)
    os.kill(master["pid"], signal.SIGKILL)

    def shows_failover():
        """A page may read the pair's state a moment before the event, so wait for both."""
        page.goto("/")
        shown = page.inner_text("main")
        return "broker-a/2 on 127.0.0.1 took over" in shown and "1 of 2" in shown

    wait_for(shows_failover, "the failover, and one copy", 120)
    text = page.inner_text("main")
    assert "broker-b/2 on 127.0.0.1 became the master" in text
    assert f"down\nbroker-a/1\n{master['address']}" in text
    assert "Copies\n1 of 2\nMissing\nbroker-a/1 on 127.0.0.1" in text
    assert "One copy at most" not in text
    assert page.locator(".chart").count() == 2
    assert "broker-a" not in page.locator(".chart rect").last.text_content()
    look_at(page, "cluster-failover")


def test_first_page_names_the_dead_one_of_three_replicas(browser, tmp_path):
    options = ("--secure", "--replicas", "3", "--nameservers", "3", "--restart-after", "86400")
    with running(tmp_path, *options) as up, opened(browser, cluster := Shop(up)) as page:
        card, verdict = page.locator(".broker"), page.locator("#verdict")

        def shows(*texts):
            page.goto("/")
            return all(text in page.inner_text("main") for text in texts)

        wait_for(lambda: shows("Healthy", "learner\nbroker-a/3"), "three replicas", 120)
        assert card.locator(".node.ok").count() == 3, "a healthy learner is no warning"
        look_at(page, "three-replicas")

        master = next(one for one in cluster.ready["brokers"] if one["role"] == "master")
        os.kill(master["pid"], signal.SIGKILL)
        facts = {
            "Master": "broker-a/2 on 127.0.0.1",
            "Copies": "2 of 2",
            "Missing": "broker-a/1 on 127.0.0.1",
        }
        lines = [f"{name}\n{value}" for name, value in facts.items()]
        wait_for(lambda: shows(*lines, "Needs attention"), "the learner's step", 120)
        assert card.locator(".node.fail").inner_text() == f"down\nbroker-a/1\n{master['address']}"
        assert card.locator(".node.ok").count() == 2
        assert "doctor --host" in verdict.locator(".command").inner_text()
        for screen in ({"width": 1280, "height": 800}, PHONE):
            page.set_viewport_size(screen)
            assert is_on_screen(verdict)
            for value in facts.values():
                assert is_on_screen(card.locator("dd", has_text=value)), (screen, value)
        look_at(page, "three-replicas-one-dead")
