"""Lite topics through the Python client: order, sets, retries, and a broker that forgets."""

from collections import defaultdict
from contextlib import asynccontextmanager
from datetime import datetime

import pytest
import trio

from broker_trio import BrokerRefused, Delivered, InvalidArgument, InvalidName, NoRoute
from broker_trio.client import blocking
from broker_trio.client.admin.loss.holdings import AllHoldings, Unread
from broker_trio.client.consumer_events import LiteTopicLost, MessageFailed
from broker_trio.client.errors import ClientClosed, ClientError
from broker_trio.wire.frames.command import Serialize
from broker_trio.worker import HandlerConflict, Worker

pytestmark = pytest.mark.medium


@pytest.fixture
async def rocketmq(rocketmq_simulated):
    await rocketmq_simulated.create_lite_group("bots", "chats")
    return rocketmq_simulated


@pytest.fixture
async def mq(rocketmq):
    async with rocketmq.connect() as client:
        yield client


@asynccontextmanager
async def member(rocketmq, *lite_topics, group="bots", handler=None, on_event=None, **options):
    async with (
        rocketmq.connect(on_event=on_event) as mq,
        mq.subscribe_lite("chats", group=group, lite_topics=lite_topics, **options) as chats,
        trio.open_nursery() as tasks,
    ):
        if handler is not None:
            tasks.start_soon(chats.each, handler)
        yield chats
        await chats.close()


async def send(mq, lite_topic, *bodies):
    for body in bodies:
        await mq.send("chats", str(body), lite_topic=lite_topic)


async def drain(chats, quiet_s=2.0):
    """Acknowledge messages until none comes for `quiet_s`, and return their bodies."""
    bodies = []
    while True:
        with trio.move_on_after(quiet_s) as waiting:
            message = await anext(chats)
        if waiting.cancelled_caught:
            return bodies
        bodies.append(message.body.decode())
        message.ack()


@pytest.mark.rocketmq(brokers=2)
async def test_each_lite_topic_is_handled_in_order_and_side_by_side_with_others(rocketmq, mq):
    names = [f"chat-{number}" for number in range(6)]
    offsets = defaultdict(list)
    running = set()
    most_running = 0

    async def handler(message):
        nonlocal most_running
        if message.lite_topic in running:
            message.reject("two handlers have this lite topic")
        running.add(message.lite_topic)
        most_running = max(most_running, len(running))
        await trio.sleep(0.3 if message.lite_offset % 2 else 0.1)
        running.discard(message.lite_topic)
        offsets[message.lite_topic].append(message.lite_offset)

    for name in [*names, "not-subscribed"]:
        await send(mq, name, *range(5))
    async with member(rocketmq, *names, handler=handler) as chats:
        await chats.caught_up()
    assert offsets == {name: [0, 1, 2, 3, 4] for name in names}
    assert most_running == len(names)
    assert rocketmq.dead_letters("bots") == []
    assert all(rocketmq.messages("chats", broker=name) for name in rocketmq.addresses)


async def test_a_failed_message_comes_again_before_those_behind_it(rocketmq, mq):
    seen = []

    async def handler(message):
        seen.append((message.body.decode(), message.attempt))
        if message.body == b"poison" or (message.body == b"flaky" and message.attempt == 1):
            raise ValueError("failed")
        if message.body == b"unfit":
            message.reject("unfit")

    await mq.send_batch("chats", ["flaky", "poison", "unfit", "last"], lite_topic="a")
    async with member(rocketmq, "a", handler=handler, retries_max=1, retry_delay=3) as chats:
        await chats.caught_up()
    assert seen == [
        ("flaky", 1), ("flaky", 2), ("poison", 1), ("poison", 2), ("unfit", 1), ("last", 1),
    ]  # fmt: skip
    dead = [(message.body, message.lite_topic) for message in rocketmq.dead_letters("bots")]
    assert dead == [(b"poison", "a"), (b"unfit", "a")]


async def test_a_dead_letter_that_is_sent_back_reaches_the_subscriber_of_its_lite_topic(
    rocketmq, mq
):
    await send(mq, "a", "rejected")
    async with member(rocketmq, "a") as chats:
        (await anext(chats)).reject()
        await chats.caught_up()
        await trio.sleep(2)
        letters = mq.admin.dead_letters
        async for _ in letters.send_back(await letters.of("bots"), per_s=100):
            pass
        with trio.fail_after(60):
            again = await anext(chats)
        assert (again.topic, again.lite_topic, again.lite_offset) == ("chats", "a", None)
        assert (again.body, again.attempt) == (b"rejected", 1)
        again.ack()
        assert await drain(chats, quiet_s=60) == []


async def test_suspension_pauses_one_lite_topic_and_counts_no_attempt(rocketmq, mq):
    events = []
    await send(mq, "a", "a1", "a2")
    async with member(rocketmq, "a", "b", retries_max=0, on_event=events.append) as chats:
        (await anext(chats)).suspend(10)
        began = trio.current_time()
        await send(mq, "b", "b1")
        assert await drain(chats) == ["b1"]
        again = await anext(chats)
        assert (again.body, again.attempt) == (b"a1", 1)
        assert trio.current_time() - began == pytest.approx(10, abs=0.5)
        again.ack()
        assert await drain(chats) == ["a2"]
    assert not [event for event in events if isinstance(event, MessageFailed)]


async def test_remove_stops_deliveries_and_keeps_the_offset(rocketmq, mq):
    await send(mq, "a", 0, 1, 2)
    async with member(rocketmq) as chats:
        assert await drain(chats) == []
        await chats.add(["a", "b"])
        (batch := await anext(chats.batches(10, wait_s=0.1)))[0].ack()
        assert len(batch) == 1
        await chats.remove("a")
        assert (chats.lite_topics, await drain(chats)) == ({"b"}, [])
        await chats.add("a")
        again = await anext(chats)
        assert (again.body, again.attempt) == (b"1", 1)
    with pytest.raises(ClientClosed):
        await chats.add("c")


async def test_start_moves_the_groups_offset(rocketmq, mq):
    await send(mq, "a", 0, 1)
    await trio.sleep(5)
    between = rocketmq.now()
    await trio.sleep(5)
    await send(mq, "a", 2, 3)
    starts = [("last", ""), ("first", "0123"), (3, "3"), (-3, "123"), (between, "23"), (None, "")]
    async with member(rocketmq) as chats:
        for start, expected in starts:
            await chats.add("a", start=start)
            assert (start, expected) == (start, "".join(await drain(chats)))
            await chats.remove("a")


@pytest.mark.rocketmq(brokers=2)
async def test_the_last_subscriber_of_an_exclusive_group_wins(rocketmq, mq):
    await rocketmq.create_lite_group("sessions", "chats", exclusive=True)
    events = []
    async with member(rocketmq, "a", "b", group="sessions", on_event=events.append) as first:
        await trio.sleep(1)
        async with member(rocketmq, "a", group="sessions") as second:
            await send(mq, "a", "a1")
            await send(mq, "b", "b1")
            assert (await drain(first), await drain(second)) == (["b1"], ["a1"])
            assert (first.lite_topics, second.lite_topics) == ({"b"}, {"a"})
    lost = [event for event in events if isinstance(event, LiteTopicLost)]
    assert lost == [LiteTopicLost("sessions", "chats", "a")]


async def test_a_wildcard_group_gets_all_lite_topics_and_cannot_add_one(rocketmq, mq):
    await rocketmq.create_lite_group("archive", "chats", wildcard=True)
    await send(mq, "a", "old")
    async with member(rocketmq, group="archive") as chats:
        with pytest.raises(BrokerRefused, match="wildcard"):
            await chats.add("a")
        await send(mq, "b", "new")
        assert sorted(await drain(chats)) == ["new", "old"]


@pytest.mark.rocketmq(sync_flush=True)
async def test_a_restarted_broker_gets_the_set_again_and_keeps_the_order(rocketmq, mq):
    await send(mq, "a", 0, 1, 2)
    async with member(rocketmq, "a") as chats:
        held = await anext(chats)
        await rocketmq.kill_broker()
        async with trio.open_nursery() as tasks:
            tasks.start_soon(chats.add, "b")  # it waits for the broker
            await trio.sleep(1)
            await rocketmq.restart_broker()
        held.ack()
        await send(mq, "a", 3)
        await send(mq, "b", "b1")
        got = await drain(chats, quiet_s=5)
    assert [body for body in got if body != "b1"] == ["1", "2", "3"]
    assert got.count("b1") == 1


async def test_messages_behind_a_lapsed_reservation_are_not_handled_by_its_old_holder(rocketmq, mq):
    await send(mq, "a", 0, 1, 2)
    async with member(rocketmq, "a", lease_s=2) as first:
        batches = first.batches(10, wait_s=0.1)  # it pops all three
        (held,) = await anext(batches)
        with rocketmq.partition():
            await trio.sleep(4)
        first.pause()
        async with member(rocketmq, "a") as second:
            held.ack()
            rest = await drain(second, quiet_s=5)
        first.resume()
        assert rest[-2:] == ["1", "2"]
        assert await drain(first) == []


@pytest.mark.parametrize("wildcard", [False, True])
async def test_a_member_that_leaves_hands_its_messages_over_at_once(rocketmq, mq, wildcard):
    await rocketmq.create_lite_group("bots", "chats", wildcard=wildcard)

    async def hang(_message):
        await trio.sleep_forever()

    names = () if wildcard else ("a",)
    await send(mq, "a", 0, 1, 2)
    async with member(rocketmq, *names, handler=hang, drain_s=0, handle_timeout_s=3):
        await trio.sleep(1)
    async with member(rocketmq, *names) as second:
        with trio.fail_after(1):
            message = await anext(second)
        assert (message.body, message.attempt) == (b"0", 1)


@pytest.mark.rocketmq(brokers=2)
async def test_a_lite_topic_waits_for_its_broker_and_others_go_on(rocketmq, mq):
    homes = {}
    for name in "abcdefgh":
        homes[(await mq.send("chats", "before", lite_topic=name)).broker_name] = name
    await rocketmq.stop_broker("broker-b")
    await trio.sleep(40)  # the route no longer has it
    with pytest.raises(NoRoute, match="broker-b has no master"):
        await mq.send("chats", "later", lite_topic=homes["broker-b"], timeout_s=2)
    async with member(rocketmq) as chats:
        await chats.add(homes["broker-a"])
        await send(mq, homes["broker-a"], "later")
        assert await drain(chats) == ["before", "later"]


async def test_a_wrong_group_is_refused_with_the_remedy_and_is_not_created(rocketmq, mq):
    await rocketmq.create_lite_group("other", "jobs")
    await mq.admin.groups.create("plain", {})
    for group, text in [
        ("missing", "does not exist.*group create missing --lite-parent chats"),
        ("plain", "lite.bind.topic.*group create plain --lite-parent chats"),
        ("other", "jobs.*group create NAME --lite-parent chats"),
    ]:
        with pytest.raises(BrokerRefused, match=text):
            await mq.subscribe_lite("chats", group=group).start()
    assert "missing" not in await mq.admin.groups.names()


async def test_a_broker_that_would_misread_the_acks_is_refused(rocketmq, mq, monkeypatch):
    """The client knows Apache's broker by the serialisation that it speaks."""
    monkeypatch.setattr(mq.session.remoting, "spoken", lambda _address: Serialize.JSON)
    with pytest.raises(ClientError, match="only from broker-trio"):
        await mq.subscribe_lite("chats", group="bots").start()


async def test_wrong_arguments_are_refused_before_anything_is_sent(rocketmq, mq):
    for name in ("", "a b", "x" * 65):
        with pytest.raises(InvalidName, match="lite topic"):
            await mq.send("chats", "x", lite_topic=name)
        with pytest.raises(InvalidName, match="lite topic"):
            mq.subscribe_lite("chats", group="bots", lite_topics=[name])
    for other in ({"delay": 5}, {"ordering_key": "k"}):
        with pytest.raises(InvalidArgument, match="exclude each other"):
            await mq.send("chats", "x", lite_topic="a", **other)
    with pytest.raises(NoRoute, match="topic create typo --lite"):
        await mq.send("typo", "x", lite_topic="a", timeout_s=1)
    with pytest.raises(TypeError, match=r"give it to add\(\)"):
        mq.subscribe_lite("chats", group="bots", start="first")
    async with member(rocketmq) as chats:
        for start in ("middle", 1.5, True, 1 << 63, datetime(2030, 1, 1)):  # noqa: DTZ001
            with pytest.raises(InvalidArgument, match="start"):
                await chats.add("a", start=start)
    assert rocketmq.messages("chats") == []
    await mq.send("orders", "x")
    async with mq.subscribe("orders", group="shop", mode="pop", start="first") as orders:
        with pytest.raises(InvalidArgument, match="subscribe_lite"):
            (await anext(orders)).suspend(1)


async def test_a_worker_changes_its_lite_topics_while_it_runs(rocketmq, mq):
    app = Worker()
    seen = []

    @app.lite_handler("chats", group="bots", lite_topics="lobby")
    async def follow(text: str, message: Delivered):
        seen.append((message.lite_topic, text))
        if message.lite_topic == "lobby":
            await app.lite_subscription("bots").add(text)

    with pytest.raises(HandlerConflict):
        app.lite_handler("jobs", group="bots", lite_topics="lobby")(follow)
    await send(mq, "room-1", "hello")
    await send(mq, "lobby", "room-1")
    async with app.running(mq):
        await app.caught_up()
        await app.caught_up()  # for the lite topic that the handler has added
    assert seen == [("lobby", "room-1"), ("room-1", "hello")]


def test_the_blocking_client_consumes_lite_topics(rocketmq_threaded):
    rocketmq_threaded.create_lite_group("bots", "chats")
    with blocking.connect(rocketmq_threaded.url) as mq:
        mq.send_batch("chats", ["old", "new"], lite_topic="a")
        with mq.subscribe_lite("chats", group="bots", lite_topics="b") as chats:
            chats.add("a", start=1)
            chats.remove("b")
            with chats.handling(next(chats)) as message:
                assert (message.body, chats.lite_topics) == (b"new", {"a"})


@pytest.mark.parametrize("mode", ["cluster", "pop"])
async def test_a_worker_with_a_plain_handler_in_a_lite_group_is_not_ready(mq, mode):
    app = Worker()

    @app.handler("chats", group="bots", mode=mode)
    async def handle(text: str) -> None:
        pass

    async with app.running(mq):
        await trio.sleep(1)
        (problem,) = app.problems()
        assert "lite_handler" in problem
        await mq.admin.groups.create("bots", {}, attributes={"-lite.bind.topic": ""})
        await mq.send("chats", "now it is a plain group", lite_topic="a")
        await trio.sleep(60)
        assert app.problems() == []


async def test_broker_holds_the_lite_topics_that_no_subscriber_has_come_for(rocketmq, mq):
    holdings = AllHoldings(mq.session.calls, mq.session.nameservers)
    await send(mq, "online", 1)
    await send(mq, "offline", 1, 2)
    async with member(rocketmq, "online") as chats:
        await drain(chats, quiet_s=20)
    assert (await holdings.of("broker-a")).unowned == [Unread("", "chats", 2)]
    async with member(rocketmq, "offline") as chats:
        await drain(chats, quiet_s=20)
    assert (await holdings.of("broker-a")).is_empty


async def test_more_names_than_any_broker_takes_are_refused_without_a_request(rocketmq, mq):
    names = [f"chat-{number}" for number in range(200_000)]
    with pytest.raises(InvalidArgument, match="200000 lite topics, limit 20000"):
        mq.subscribe_lite("chats", group="bots", lite_topics=names)
    async with member(rocketmq) as chats:
        with pytest.raises(InvalidArgument, match="wildcard"):
            await chats.add(names)
