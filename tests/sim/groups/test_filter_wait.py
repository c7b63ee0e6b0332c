"""While a group's members have different filters or topics, none skips what another one wants."""

from collections import Counter

import pytest
import trio
from msgspec.structs import replace

from broker_trio import Delivered, sql
from broker_trio.broker.consume.filter_waits import TURN_S
from broker_trio.broker.consume.known_filters import ABSENT_S, encode_filters
from broker_trio.broker.consume.sorting import MEMBER_LEFT, WAIT_IS_OVER
from broker_trio.broker.metrics.client_samples import client_samples
from broker_trio.client.admin.dead_letters import cause_of
from broker_trio.client.errors import BrokerRefused
from broker_trio.model.codes import RequestCode
from broker_trio.model.group import DIFFERING_FILTERS, FILTER_WAIT
from broker_trio.model.names import dlq_topic
from broker_trio.model.route import MessageQueue
from broker_trio.model.subscription import build_subscription
from broker_trio.sim.cluster.cluster import SimCluster
from broker_trio.wire.headers.pull import PullMessageRequestHeader
from broker_trio.worker import Worker
from tests.sim.admin_calls import why
from tests.sim.clients import TOPIC, Member, client
from tests.simulated import simulated
from tests.waiting import until

QUEUES = 4
WAIT_S = 120
FILTERS = {
    "tags": ("placed", "placed || refunded"),
    "sql": (sql("TAGS = 'placed'"), sql("TAGS IN ('placed', 'refunded')")),
    "tags, then sql": ("placed", sql("TAGS <> 'noise'")),
}
MODES = {
    "pull": {},
    "ordered": {"ordered": True},
    "handover": {"handover": True},
    "pop": {"mode": "pop"},
}
JAVA_PULL = PullMessageRequestHeader(
    consumer_group="g",
    topic=TOPIC,
    queue_id=0,
    queue_offset=0,
    max_msg_nums=32,
    sys_flag=0,  # Its filter is left to the heartbeats.
    commit_offset=0,
    suspend_timeout_millis=0,
    sub_version=0,
)


class Shop:
    """Sends to each queue in turn, and asks what became of the messages."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.sent: list[str] = []
        self.ids: dict[str, str] = {}

    async def create(self, wait_s: int | None = WAIT_S, topics: tuple[str, ...] = (TOPIC,)):
        async with client(self.cluster, "operator") as mq:
            for topic in topics:
                sizes = {"read_queue_nums": QUEUES, "write_queue_nums": QUEUES}
                await mq.admin.topics.create(topic, sizes)
        await self.set_wait(wait_s)
        return self

    async def set_wait(self, wait_s: int | None) -> None:
        attributes = {} if wait_s is None else {f"+{FILTER_WAIT}": str(wait_s)}
        async with client(self.cluster, "operator") as mq:
            await mq.admin.groups.create("g", {}, attributes=attributes)

    async def send(self, *tags: str, topic: str = TOPIC) -> list[str]:
        """Send one message with each tag to each queue."""
        before = len(self.sent)
        async with client(self.cluster, "producer") as mq:
            for tag in tags:
                for queue_id in range(QUEUES):
                    body = f"{tag}-{len(self.sent)}"
                    queue = MessageQueue(topic, "b0", queue_id)
                    receipt = await mq.send(topic, body, tag=tag, queue=queue)
                    self.ids[body] = receipt.message_id
                    self.sent.append(body)
        return self.sent[before:]

    def tagged(self, *tags: str) -> list[str]:
        return sorted(body for body in self.sent if body.startswith(tags))

    async def read_dead_letters(self) -> dict[str, str]:
        """The cause of each dead letter, by its body."""
        if self.parts.topics.get(dlq_topic("g")) is None:
            return {}
        async with client(self.cluster, "operator") as mq:
            queue = MessageQueue(dlq_topic("g"), "b0", 0)
            pulled = await mq.pull("inspector").pull(queue, 0)
        return {one.body.decode(): cause_of(one.record) for one in pulled.messages}

    async def track(self) -> dict[str, str]:
        """The verdict of `message track` on each message."""
        verdicts = {}
        async with client(self.cluster, "operator") as mq:
            for body, message_id in self.ids.items():
                (message,) = await mq.admin.messages.by_key(TOPIC, message_id, unique=True)
                (track,) = await mq.admin.connections.tracks(message, ["g"])
                verdicts[body] = track.verdict
        return verdicts

    async def count_states(self) -> dict[str, int]:
        await trio.sleep(6)  # until the members have committed
        async with client(self.cluster, "operator") as mq:
            balance = (await mq.admin.offsets.lag("g")).balances[TOPIC]
        return {state: count for state, count in balance.counts().items() if count}

    async def describe_difference(self) -> str | None:
        async with client(self.cluster, "operator") as mq:
            online = await mq.admin.connections.consumers("g")
        assert online is not None
        return online.disagreement

    @property
    def parts(self):
        return self.cluster.apps["b0"].parts

    @property
    def wait_ratio(self) -> float | None:
        samples = client_samples(self.parts.sessions)
        name = "brokertrio_consumer_filter_wait_ratio"
        return next((float(one.value) for one in samples if one.name == name), None)


def handled(*members: Member) -> list[str]:
    return sorted({body for member in members for body in member.bodies})


async def join_both(cluster: SimCluster, old, new, **options) -> tuple[Member, Member]:
    first = await Member(cluster, "old", filter=old, **options).joined()
    second = await Member(cluster, "new", filter=new, **options).joined()
    await trio.sleep(3)
    return first, second


@pytest.mark.medium
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("filters", FILTERS)
@simulated(60)
async def test_deploy_that_adds_a_tag_skips_nothing(cluster: SimCluster, mode, filters) -> None:
    shop = await Shop(cluster).create()
    old, new = await join_both(cluster, *FILTERS[filters], **MODES[mode])
    await shop.send("placed", "noise", "refunded", "placed", "refunded", "noise")
    await trio.sleep(20)
    await old.stop()
    await until(lambda: handled(old, new) == shop.tagged("placed", "refunded"), 30)
    assert all(body.startswith("placed") for body in old.bodies)
    assert await shop.count_states() == {"done": 16, "filtered": 8}
    verdicts = await shop.track()
    assert [body for body in shop.sent if verdicts[body] == "consumed"] == [
        body for body in shop.sent if not body.startswith("noise")
    ]
    if mode == "ordered":
        for queue_id in range(QUEUES):
            got = sorted(old.got + new.got)
            offsets = [offset for _, queue, offset, *_ in got if queue.queue_id == queue_id]
            assert offsets == [0, 2, 3, 4]
    await trio.sleep(ABSENT_S + 2)
    assert DIFFERING_FILTERS not in shop.parts.groups.table["g"].attributes
    assert (await shop.describe_difference(), shop.wait_ratio) == (None, None)
    await new.stop()


@pytest.mark.parametrize("wait_s", [None, 0])
@pytest.mark.parametrize("filters", ["tags", "sql"])
@simulated(61)
async def test_track_names_what_a_group_without_a_wait_has_skipped(
    cluster: SimCluster, wait_s, filters
) -> None:
    shop = await Shop(cluster).create(wait_s)
    old, new = await join_both(cluster, *FILTERS[filters])
    await shop.send("refunded", "placed")
    await until(lambda: set(shop.tagged("placed")) <= set(handled(old, new)), 2)
    await old.stop()
    await trio.sleep(10)
    assert len(handled(old, new)) == 6
    passed = "other tags" if filters == "tags" else "filtered out"
    expected = {body: "consumed" if body in handled(old, new) else passed for body in shop.sent}
    assert await shop.track() == expected
    await new.stop()
    await cluster.stop("b0")
    await cluster.up("b0")
    assert await shop.track() == expected


@simulated(62)
async def test_track_does_not_call_consumed_what_a_reset_has_skipped(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create(None)
    member = await Member(cluster, "old").joined()
    await shop.send("placed")
    await trio.sleep(1)
    await member.stop()
    await shop.send("refunded")
    for queue_id in range(QUEUES):
        shop.parts.offsets.reset("g", TOPIC, queue_id, 2)
    assert list((await shop.track()).values()) == ["consumed"] * QUEUES + ["skipped"] * QUEUES


@pytest.mark.medium
@pytest.mark.parametrize("mode", ["pull", "ordered", "pop"])
@simulated(63)
async def test_rollback_makes_dead_letters_of_what_only_the_new_member_wanted(
    cluster: SimCluster, mode
) -> None:
    shop = await Shop(cluster).create()
    old, new = await join_both(cluster, *FILTERS["tags"], **MODES[mode])
    assert new.sub is not None
    new.sub.pause()
    await shop.send("refunded", "placed", "refunded")
    await new.stop()
    await shop.send("refunded", "placed")  # Its member may be only restarting.
    wanted = shop.tagged("refunded")
    await trio.sleep(ABSENT_S - 10)
    assert await shop.read_dead_letters() == {}
    assert "a queue has waited" in (await shop.describe_difference() or "")
    await until(lambda: handled(old) == shop.tagged("placed"), 20)
    later = await shop.send("refunded", "placed")
    await until(lambda: handled(old) == shop.tagged("placed"), 20)
    assert await shop.read_dead_letters() == dict.fromkeys(wanted, MEMBER_LEFT)
    assert await shop.count_states() == {"done": 12, "dead": 12, "filtered": 4}
    verdicts = await shop.track()
    assert {verdicts[body] for body in wanted} == {"dead letter"}
    assert {verdicts[body] for body in later[:QUEUES]} == {"other tags"}
    assert (await shop.describe_difference(), shop.wait_ratio) == (None, None)

    await old.stop()
    await new.joined()
    async with client(cluster, "operator") as mq:
        dead = await mq.admin.dead_letters.of("g")
        assert len([one async for one in mq.admin.dead_letters.send_back(dead, per_s=100)]) == len(
            wanted
        )
    await until(lambda: handled(new) == wanted, 40)
    await new.stop()


@pytest.mark.parametrize("mode", ["pull", "pop"])
@simulated(64)
async def test_member_that_restarts_gets_what_was_sent_meanwhile(cluster: SimCluster, mode) -> None:
    shop = await Shop(cluster).create()
    old, new = await join_both(cluster, *FILTERS["tags"], **MODES[mode])
    new.node.kill()
    await new.node.stopped()
    await shop.send("refunded", "placed")
    await trio.sleep(ABSENT_S - 15)
    new.sub = None
    await new.joined()
    await old.stop()
    await until(lambda: handled(old, new) == sorted(shop.sent), 60)
    assert await shop.read_dead_letters() == {}
    await new.stop()


@pytest.mark.parametrize("mode", ["pull", "pop"])
@simulated(65)
async def test_restarted_broker_awaits_a_member_that_has_not_reached_it(
    cluster: SimCluster, mode
) -> None:
    shop = await Shop(cluster).create()
    old, new = await join_both(cluster, *FILTERS["tags"], **MODES[mode])
    await cluster.stop("b0")
    new.node.kill()
    await new.node.stopped()
    await cluster.up("b0")
    await shop.send("refunded", "placed")
    await trio.sleep(30)
    new.sub = None
    await new.joined()
    await old.stop()
    await until(lambda: handled(old, new) == sorted(shop.sent), 60)
    await new.stop()


@pytest.mark.medium
@simulated(66)
async def test_wait_is_bounded_for_members_that_differ_for_good(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create()
    first, second = await join_both(cluster, "placed", "refunded")
    await shop.send("placed", "refunded", "placed")
    await trio.sleep(WAIT_S - 10)
    assert (len(handled(first, second)), await shop.read_dead_letters()) == (2, {})
    assert 0.7 < shop.wait_ratio < 1
    await trio.sleep(30)
    assert shop.wait_ratio > 1
    assert "is over, so messages become dead letters" in await shop.describe_difference()
    await trio.sleep(2 * ABSENT_S)
    await shop.send("refunded", "placed", "refunded")  # These do not wait again.
    await trio.sleep(16)  # A held pull wakes only for its own tags.
    dead = await shop.read_dead_letters()
    assert Counter([*dead, *first.bodies, *second.bodies]) == Counter(shop.sent)
    assert set(dead.values()) == {WAIT_IS_OVER}
    assert await shop.count_states() == {"done": 12, "dead": 12}
    await first.stop()
    await second.stop()


@pytest.mark.medium
@simulated(67)
async def test_members_that_pop_different_tags_for_good_get_all_at_once(
    cluster: SimCluster,
) -> None:
    shop = await Shop(cluster).create()
    first, second = await join_both(cluster, "Aa", "BB", mode="pop")  # The hashes are equal.
    for _ in range(2):
        await shop.send(*["Aa", "BB"] * 4)
        await until(lambda: handled(first, second) == sorted(shop.sent), 0.9)
        await trio.sleep(WAIT_S + 10)
    assert (handled(first), shop.wait_ratio) == (shop.tagged("Aa"), None)
    await first.stop()
    await second.stop()


@pytest.mark.parametrize("mode", ["pull", "pop"])
@simulated(68)
async def test_retry_goes_only_to_a_member_that_wants_it(cluster: SimCluster, mode) -> None:
    shop = await Shop(cluster).create()
    fail = {f"refunded-{number}": 3 for number in range(QUEUES)}
    options = {"retry_delay": 5, **MODES[mode]}
    new = await Member(cluster, "z-new", filter="placed || refunded", fail=fail, **options).joined()
    await shop.send("refunded")
    await until(lambda: len(new.got) == QUEUES)
    old = await Member(cluster, "a-old", filter="placed", **options).joined()
    await trio.sleep(30)
    await old.stop()
    await until(lambda: len(new.got) == 4 * QUEUES, 60)
    assert old.bodies == []
    await new.stop()


@simulated(69)
async def test_deploy_that_adds_a_topic_skips_none_of_it(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create(topics=(TOPIC, "u"))
    old = await Member(cluster, "old").joined()
    new = await Member(cluster, "new", topic=[TOPIC, "u"]).joined()
    await shop.send("refunded", topic="u")
    await trio.sleep(20)
    assert len(new.bodies) == QUEUES // 2
    await old.stop()
    await until(lambda: handled(new) == shop.sent, 5)
    await new.stop()


@pytest.mark.medium
@simulated(70)
async def test_members_with_different_topics_take_turns_after_the_wait(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create(topics=(TOPIC, "u"))
    first = await Member(cluster, "first").joined()
    second = await Member(cluster, "second", topic="u").joined()
    await shop.send("placed")
    await shop.send("refunded", topic="u")
    await trio.sleep(WAIT_S - 10)
    assert len(handled(first, second)) == QUEUES
    assert 0.8 < shop.wait_ratio < 1
    await until(lambda: handled(first, second) == sorted(shop.sent), 15 + TURN_S)
    await trio.sleep(2)
    assert sorted([len(first.queues), len(second.queues)]) == [0, QUEUES]
    assert "take turns" in await shop.describe_difference()
    await second.stop()
    await trio.sleep(2)
    assert (len(first.queues), shop.wait_ratio) == (QUEUES, None)
    await first.stop()


@simulated(71)
async def test_turning_the_wait_off_frees_the_queues(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create()
    old, new = await join_both(cluster, *FILTERS["tags"])
    await shop.send("refunded", "placed")
    await trio.sleep(5)
    assert old.bodies == []
    await shop.set_wait(0)
    await until(lambda: len(old.bodies) == 2, 3)
    assert list(shop.parts.groups.table["g"].attributes) == [FILTER_WAIT]
    await old.stop()
    await new.stop()


@pytest.mark.parametrize("mode", ["broadcast", "one after the other"])
@simulated(72)
async def test_nothing_waits_for_members_that_share_no_queues(cluster: SimCluster, mode) -> None:
    shop = await Shop(cluster).create()
    options = {"mode": "broadcast"} if mode == "broadcast" else {}
    other = await Member(cluster, "other", filter="refunded", **options).joined()
    if mode != "broadcast":
        await other.stop()
    member = await Member(cluster, "member", filter="placed", **options).joined()
    await shop.send("refunded", "placed")
    await until(lambda: handled(member) == shop.tagged("placed"), 1)
    assert await shop.read_dead_letters() == {}
    await member.stop()
    await other.stop()


@simulated(73)
async def test_pull_before_its_members_heartbeat_passes_nothing(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create()
    member = await Member(cluster, "new", filter="refunded").joined()
    await shop.send("placed", "refunded", "placed")
    async with client(cluster, "old") as mq:
        queue = MessageQueue(TOPIC, "b0", 0)
        pulled = await mq.pull("g").pull(queue, 0, filter="placed")
        assert ([one.body for one in pulled.messages], pulled.next_offset) == ([b"placed-0"], 1)
        address = await mq.session.broker_address("b0")
        with pytest.raises(BrokerRefused, match="has not sent a heartbeat yet"):
            await mq.session.calls.ask(address, RequestCode.PULL_MESSAGE, JAVA_PULL)
        wrong = replace(JAVA_PULL, sys_flag=4, subscription="a != 1", expression_type="SQL92")
        with pytest.raises(BrokerRefused, match="at character"):
            await mq.session.calls.ask(address, RequestCode.PULL_MESSAGE, wrong)
    await member.stop()


@simulated(74)
async def test_group_why_reports_a_wait_that_outlasts_its_member(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create()
    old, new = await join_both(cluster, *FILTERS["tags"])
    await shop.send("refunded", "placed")
    await new.stop()
    await trio.sleep(10)
    diagnosis = await why(cluster)
    (cause,) = (one for one in diagnosis.causes if one.kind == "subscriptions_differ")
    assert not diagnosis.healthy
    assert cause.evidence[0].startswith("a queue has waited")
    await old.stop()


@simulated(77)
async def test_group_why_does_not_blame_the_member_whose_queue_waits(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create()
    old, new = await join_both(cluster, *FILTERS["tags"])
    await shop.send("refunded", "placed")
    await trio.sleep(90)
    (cause,) = (one for one in (await why(cluster)).causes if one.level == "fail")
    assert (cause.kind, cause.evidence[1][:17]) == ("subscriptions_differ", "finish the deploy")
    await old.stop()
    await new.stop()


@simulated(76)
async def test_broker_awaits_saved_filters_that_it_has_not_saved_itself(
    cluster: SimCluster,
) -> None:
    """So it is for a promoted slave, which the new member has not reached."""
    shop = await Shop(cluster).create()
    old = await Member(cluster, "old", filter="placed").joined()
    config = shop.parts.groups.table["g"]
    saved = encode_filters(build_subscription(TOPIC, one) for one in FILTERS["tags"])
    shop.parts.groups.put(
        replace(config, attributes={**config.attributes, DIFFERING_FILTERS: saved})
    )
    await shop.send("refunded", "placed")
    await trio.sleep(ABSENT_S - 5)
    assert old.bodies == []
    await until(lambda: handled(old) == shop.tagged("placed"), 10)
    assert sorted(await shop.read_dead_letters()) == shop.tagged("refunded")
    await old.stop()
    await trio.sleep(ABSENT_S + 3)
    assert shop.parts.filter_waits._filters == {}


@simulated(77)
async def test_group_that_reads_its_own_dead_letters_does_not_copy_them(
    cluster: SimCluster,
) -> None:
    shop = await Shop(cluster).create(wait_s=5)
    topic = shop.parts.topics.ensure_dlq("g").topic_name
    await trio.sleep(1)
    first, second = await join_both(cluster, "placed", "refunded", topic=topic)
    async with client(cluster, "producer") as mq:
        for tag in ("placed", "refunded") * 2:
            await mq.send(topic, tag, tag=tag)
    await trio.sleep(30)
    assert len(first.got + second.got) == 2
    assert shop.parts.store.queues.max_offset(topic, 0) == 4
    await first.stop()
    await second.stop()


@simulated(75)
async def test_worker_that_adds_a_handler_loses_nothing_without_any_setting(
    cluster: SimCluster,
) -> None:
    shop = await Shop(cluster).create(None)
    bodies = []

    async def note(message: Delivered) -> None:
        bodies.append(message.body.decode())

    old, new = Worker(), Worker()
    for app, tag in ((old, "placed"), (new, "placed"), (new, "refunded")):
        app.handler(TOPIC, group="g", filter=tag)(note)
    async with client(cluster, "new") as new_mq, new.running(new_mq):
        async with client(cluster, "old") as old_mq, old.running(old_mq):
            await trio.sleep(3)
            await shop.send(*["placed", "refunded"] * 5)
            await trio.sleep(20)
        await until(lambda: sorted(bodies) == sorted(shop.sent), 20)


@simulated(78)
async def test_wait_that_a_worker_asked_for_outlives_it_and_the_broker(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create(None)
    old = await Member(cluster, "old", filter="placed").joined()
    new = Worker()

    @new.handler(TOPIC, group="g", filter="refunded")
    async def refund(_message: Delivered) -> None:
        raise AssertionError("it has left before the first message")

    async with client(cluster, "new") as mq, new.running(mq):
        await trio.sleep(1)
    await cluster.stop("b0")
    await cluster.up("b0")
    await shop.send("refunded", "placed")
    await until(lambda: handled(old) == shop.tagged("placed"), ABSENT_S + 15)
    assert sorted(await shop.read_dead_letters()) == shop.tagged("refunded")
    await old.stop()


@simulated(79)
async def test_turning_the_wait_off_ends_the_turns(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create(wait_s=5, topics=(TOPIC, "u"))
    narrow = await Member(cluster, "narrow").joined()
    wide = await Member(cluster, "wide", topic=[TOPIC, "u"]).joined()
    await trio.sleep(8)
    assert narrow.queues == []
    await shop.set_wait(0)
    await until(lambda: len(narrow.queues) == QUEUES // 2, 3)
    await narrow.stop()
    await wide.stop()


@simulated(80)
async def test_wait_belongs_to_one_message_and_ends_with_its_reader(cluster: SimCluster) -> None:
    shop = await Shop(cluster).create()
    member = await Member(cluster, "new", filter="refunded").joined()
    await shop.send("refunded", "refunded")
    async with client(cluster, "script") as mq:
        for offset in (0, 1):
            await mq.pull("g").pull(MessageQueue(TOPIC, "b0", 0), offset, filter="placed")
            await trio.sleep(WAIT_S / 10)
            assert shop.wait_ratio == pytest.approx(0.1, abs=0.02)
    await trio.sleep(ABSENT_S)
    assert shop.wait_ratio is None
    await member.stop()


@simulated(81)
async def test_messages_wait_although_the_broker_has_no_room_for_filters(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = await Shop(cluster).create()
    monkeypatch.setattr("broker_trio.broker.tables.groups.CONFIG_BYTES_MAX", 1)
    monkeypatch.setattr("broker_trio.broker.consume.filter_waits.DIFFERING_CHARS_MAX", 1)
    old, new = await join_both(cluster, *FILTERS["tags"])
    third = await Member(cluster, "third", filter="sent").joined()
    assert DIFFERING_FILTERS not in shop.parts.groups.table["g"].attributes
    known = shop.parts.filter_waits.find(shop.parts.groups.table["g"]).list_differing()
    assert [one.sub_string for one in known] == [*FILTERS["tags"], "*"]
    await shop.send("refunded")
    await trio.sleep(10)
    await old.stop()
    await third.stop()
    await until(lambda: handled(new) == shop.sent, 10)
    await new.stop()
