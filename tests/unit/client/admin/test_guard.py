"""Tests that the admin client refuses changes that hide messages until the loss is accepted."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.guard import (
    Loss,
    LossRefused,
    closed_queues,
    hidden_queues,
    unreadable_queues,
)
from broker_trio.client.admin.loss.topic_loss import TopicLosses
from broker_trio.client.admin.problems import BadPlace, DoneInPart, NoSuchBroker
from broker_trio.client.errors import NoAnswer, Unreachable
from broker_trio.model.codes import RequestCode
from broker_trio.model.deletion import Deletion
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.message import PROPERTY_LITE_TOPIC
from broker_trio.model.route import BrokerData, TopicRouteData
from broker_trio.model.topic import TopicConfig
from broker_trio.ops.actions.offsets import plan_reset, refuse_if_more_skipped
from broker_trio.ops.errors import SafetyRefusal
from tests.unit.client.admin.cluster import Running
from tests.waiting import until


@pytest.mark.parametrize(
    ("after", "hidden", "closed", "unreadable"),
    [
        (TopicConfig("T", 2, 2), range(2, 8), range(2, 8), 0),
        (TopicConfig("T", 8, 2), range(8, 8), range(8, 8), 0),
        (TopicConfig("T", 2, 8), range(2, 8), range(8, 8), 6),
        (TopicConfig("T", 8, 16), range(8, 8), range(16, 8), 8),
        (TopicConfig("T", 16, 16), range(16, 8), range(16, 8), 0),
        (TopicConfig("T", 8, 8, perm=2), range(8), range(8, 8), 0),
        (TopicConfig("T", 8, 8, perm=4), range(8, 8), range(8, 8), 0),
        (TopicConfig("T", 8, 8, perm=0), range(8), range(8), 0),
    ],
)
def test_which_queues_get_out_of_reach(
    after: TopicConfig, hidden: range, closed: range, unreadable: int
) -> None:
    """Of a topic with eight: those that nobody reads any more, and those that nobody writes to."""
    before = TopicConfig("T", 8, 8)
    assert list(hidden_queues(before, after)) == list(hidden)
    assert list(closed_queues(before, after)) == list(closed)
    assert unreadable_queues(before, after) == unreadable


async def filled(cluster: Running, queues: int = 8, broker: str = "broker-a") -> None:
    """The topic orders with one message in each queue of one broker, two of them consumed."""
    await cluster.topic("orders", queues)
    for queue in range(queues):
        await cluster.send("orders", b"x", queue=queue, broker=broker)
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    for queue in range(2):
        await cluster.commit(1, queue=queue, broker=broker)


async def shape(cluster: Running, topic: str = "orders") -> dict[str, tuple[int, int, int]]:
    configs = await cluster.admin.topics.configs(topic)
    return {
        name: (config.read_queue_nums, config.write_queue_nums, config.perm)
        for name, config in configs.items()
    }


# -- topics --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("changes", "loss"),
    [
        (
            {"read_queue_nums": 1, "write_queue_nums": 1},
            Loss(messages=7, queues=7, unread={"billing": 6}),
        ),
        ({"perm": 2}, Loss(messages=8, queues=8, unread={"billing": 6})),
        ({"write_queue_nums": 9}, Loss(unreadable=1)),
    ],
)
async def test_a_change_that_hides_messages_needs_a_yes(
    cluster: Running, changes: Mapping[str, int], loss: Loss
) -> None:
    """Counted by message, queue and group; nothing is done before it is accepted."""
    await filled(cluster)
    topics = cluster.admin.topics
    for dry_run in (True, False):
        with pytest.raises(LossRefused) as refused:
            await topics.change("orders", changes, dry_run=dry_run)
        assert replace(refused.value.loss, deletion=Deletion()) == loss
        assert refused.value.loss.deletion.unread == sum(loss.unread.values())
    assert await shape(cluster) == {"broker-a": (8, 8, 6)}
    await topics.change("orders", changes, accept_loss=True, dry_run=True)
    assert await shape(cluster) == {"broker-a": (8, 8, 6)}
    await topics.change("orders", changes, accept_loss=True)
    assert await shape(cluster) != {"broker-a": (8, 8, 6)}


async def test_fewer_queues_are_written_first_and_read_when_they_are_empty(
    cluster: Running,
) -> None:
    """Neither step loses a message, and neither needs a yes."""
    await cluster.topic("orders", 8)
    await cluster.send("orders", b"x", queue=1)
    topics = cluster.admin.topics
    await topics.change("orders", {"write_queue_nums": 2})
    assert await shape(cluster) == {"broker-a": (8, 2, 6)}
    await topics.change("orders", {"read_queue_nums": 2})
    assert await shape(cluster) == {"broker-a": (2, 2, 6)}


async def test_a_config_with_defaults_does_not_shrink_a_topic_unseen(cluster: Running) -> None:
    """`TopicConfig("orders")` has eight queues, whether its author meant that or not."""
    await cluster.topic("orders", 16)
    await cluster.send("orders", b"x", queue=15)
    with pytest.raises(LossRefused, match="1 messages in 1 queues of topic orders could not"):
        await cluster.admin.topics.put(TopicConfig("orders"))
    assert await shape(cluster) == {"broker-a": (16, 16, 6)}
    await cluster.admin.topics.put(TopicConfig("orders"), accept_loss=True)
    assert await shape(cluster) == {"broker-a": (8, 8, 6)}


@pytest.mark.rocketmq(brokers=2)
async def test_topic_create_keeps_unnamed_settings(cluster: Running) -> None:
    """A broker that lacks the topic gets it as the others have it."""
    topics = cluster.admin.topics
    config = TopicConfig("orders", 16, 16, order=True, attributes={"message.type": "FIFO"})
    await topics.put(config, broker="broker-a")
    assert list(await topics.create("orders", {"perm": 4})) == ["broker-a", "broker-b"]
    found = await topics.configs("orders")
    assert [
        (each.read_queue_nums, each.write_queue_nums, each.perm, each.order, each.attributes)
        for each in found.values()
    ] == [(16, 16, 4, True, {"message.type": "FIFO"})] * 2


def sends_after_the_count(
    cluster: Running, monkeypatch: pytest.MonkeyPatch, queue: int
) -> Callable[[], int]:
    """A producer that is quicker than the change: one message when the first count is made."""
    real, counts = TopicLosses.of, 0

    async def of(self: TopicLosses, *args: Any, **named: Any) -> Loss:
        nonlocal counts
        loss = await real(self, *args, **named)
        counts += 1
        if counts == 1:
            await cluster.send("orders", b"late", queue=queue)
        return loss

    monkeypatch.setattr(TopicLosses, "of", of)
    return lambda: counts


async def test_a_message_between_count_and_change_is_not_hidden(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The queue was empty when it was counted: the change is taken back, and says why."""
    await cluster.topic("orders", 8)
    counts = sends_after_the_count(cluster, monkeypatch, queue=5)
    with pytest.raises(LossRefused, match="1 messages arrived in topic orders just now"):
        await cluster.admin.topics.change("orders", {"read_queue_nums": 2, "write_queue_nums": 2})
    assert counts() == 2
    assert await shape(cluster) == {"broker-a": (8, 8, 6)}


async def test_a_message_between_count_and_deletion_is_not_deleted(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nobody can write when the topic is counted for the last time."""
    await cluster.topic("orders")
    sends_after_the_count(cluster, monkeypatch, queue=0)
    with pytest.raises(LossRefused, match="1 messages arrived in topic orders just now"):
        await cluster.admin.topics.delete("orders")
    assert await shape(cluster) == {"broker-a": (1, 1, 6)}
    assert (await cluster.admin.topics.state("orders")).messages == 1
    assert await cluster.admin.topics.delete("orders", accept_loss=True) == ["broker-a"]


@pytest.mark.parametrize("changes", [None, {"read_queue_nums": 2, "write_queue_nums": 2}])
async def test_a_message_after_the_last_open_count_voids_a_confirmed_loss(
    cluster: Running, monkeypatch: pytest.MonkeyPatch, changes: Mapping[str, int] | None
) -> None:
    await filled(cluster)
    topics = cluster.admin.topics
    give = (
        partial(topics.change, "orders", changes) if changes else partial(topics.delete, "orders")
    )
    with pytest.raises(LossRefused) as planned:
        await give()
    sends_after_the_count(cluster, monkeypatch, queue=5)
    with pytest.raises(LossRefused, match="1 messages arrived in topic orders just now"):
        await give(accept_loss=planned.value.loss)
    assert await shape(cluster) == {"broker-a": (8, 8, 6)}
    with pytest.raises(LossRefused, match="more than was confirmed") as planned_again:
        await give(accept_loss=planned.value.loss)
    assert list(await give(accept_loss=planned_again.value.loss)) == ["broker-a"]


# -- brokers that do not respond ------------------------------------------------------------------


def silence(cluster: Running, monkeypatch: pytest.MonkeyPatch, broker: str) -> None:
    """Let every request to one broker run into its deadline, at once."""
    real, address = cluster.calls.ask, cluster.brokers[broker].address

    async def ask(to: str, *args: Any, **named: Any) -> Any:
        if to == address:
            raise NoAnswer(to, "no answer within 5 s")
        return await real(to, *args, **named)

    monkeypatch.setattr(cluster.calls, "ask", ask)


@pytest.mark.rocketmq(brokers=2)
async def test_silent_broker_counts_as_possible_loss(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is named in the loss; with a yes the others obey, and the error says who did not."""
    await cluster.topic("orders")
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    silence(cluster, monkeypatch, "broker-b")
    admin = cluster.admin
    orders: list[Callable[..., Any]] = [
        lambda **yes: admin.topics.delete("orders", **yes),
        lambda **yes: admin.groups.delete("billing", offsets=True, **yes),
    ]
    for order in orders:
        with pytest.raises(LossRefused, match="not counted: broker-b") as refused:
            await order()
        assert list(refused.value.loss.uncounted) == ["broker-b"]
        with pytest.raises(DoneInPart, match="done on broker-a, and not on broker-b") as half:
            await order(accept_loss=True)
        assert (half.value.done, list(half.value.problems)) == (["broker-a"], ["broker-b"])


async def test_deletion_is_undone_if_its_last_count_fails(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.topic("orders")
    counts = AsyncMock(side_effect=[Loss(), Loss(uncounted={"broker-a": "no answer"})])
    monkeypatch.setattr(TopicLosses, "of", counts)
    with pytest.raises(LossRefused, match="not counted: broker-a"):
        await cluster.admin.topics.delete("orders")
    assert await shape(cluster) == {"broker-a": (1, 1, 6)}


async def test_confirmed_reset_is_refused_if_it_cannot_be_counted_again(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    await filled(cluster)
    known = Cluster(cluster.calls, cluster.nameservers)
    plan = await plan_reset(known, "billing", "orders", "last")
    await refuse_if_more_skipped(known, plan)
    silence(cluster, monkeypatch, "broker-a")
    with pytest.raises(SafetyRefusal, match="cannot be counted"):
        await refuse_if_more_skipped(known, plan)


async def test_later_message_voids_only_a_reset_of_lite_topics_that_would_skip_it(
    cluster: Running,
) -> None:
    await cluster.rocketmq.create_lite_group("bots", "chats", wildcard=True)
    send = partial(cluster.send, "chats", b"x", **{PROPERTY_LITE_TOPIC: "chat-1"})
    await send()
    known = Cluster(cluster.calls, cluster.nameservers)
    back, ahead = [await plan_reset(known, "bots", "chats", to) for to in ("first", "last")]
    assert (back.skipped, ahead.skipped) == (0, 1)
    await send()
    await refuse_if_more_skipped(known, back)
    with pytest.raises(SafetyRefusal, match="would now skip 2 messages"):
        await refuse_if_more_skipped(known, ahead)


@pytest.mark.rocketmq(brokers=2)
async def test_a_deletion_that_cannot_begin_everywhere_begins_nowhere(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first step takes the permission to write, which is given back."""
    await cluster.topic("orders")
    real, second = cluster.calls.ask, cluster.brokers["broker-b"].address

    async def ask(to: str, code: RequestCode, *args: Any, **named: Any) -> Any:
        if (to, code) == (second, RequestCode.UPDATE_AND_CREATE_TOPIC):
            raise Unreachable(to, "refused", sent=False)
        return await real(to, code, *args, **named)

    monkeypatch.setattr(cluster.calls, "ask", ask)
    with pytest.raises(Unreachable):
        await cluster.admin.topics.delete("orders")
    assert await shape(cluster) == {"broker-a": (1, 1, 6), "broker-b": (1, 1, 6)}


@pytest.mark.rocketmq(brokers=2)
async def test_a_silent_broker_is_left_as_it_is_and_named(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever changes every broker is told when one of them was not; nothing is unknown there."""
    await cluster.topic("orders")
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    silence(cluster, monkeypatch, "broker-b")
    admin = cluster.admin
    assert list(await admin.topics.change("orders", {"order": True}, dry_run=True)) == ["broker-a"]
    changes = {"retry_max_times": 3}
    assert list(await admin.groups.change("billing", changes, dry_run=True)) == ["broker-a"]
    for order in (
        admin.topics.change("orders", {"order": True}),
        admin.topics.put(TopicConfig("orders", 2, 1)),
        admin.groups.change("billing", changes),
        admin.groups.put(SubscriptionGroupConfig("billing")),
    ):
        with pytest.raises(DoneInPart, match="nothing was changed there") as half:
            await order
        assert (half.value.done, half.value.unknown) == (["broker-a"], False)


@pytest.mark.rocketmq(brokers=2)
async def test_a_broker_without_a_master_is_named(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its slave still shows the topic and takes no changes, so that the topic would come back."""
    await cluster.topic("orders")
    real = cluster.nameservers.route

    async def route(topic: str) -> TopicRouteData:
        found = await real(topic)
        return TopicRouteData(found.queue_datas, [deposed(each) for each in found.broker_datas])

    def deposed(data: BrokerData) -> BrokerData:
        left = {1: "127.0.0.1:1"} if data.broker_name == "broker-b" else data.broker_addrs
        return BrokerData(data.cluster, data.broker_name, left)

    monkeypatch.setattr(cluster.nameservers, "route", route)
    topics = cluster.admin.topics
    with pytest.raises(DoneInPart, match=r"not on broker-b \(broker broker-b has no master now"):
        await topics.change("orders", {"perm": 4})
    with pytest.raises(LossRefused, match="not counted: broker-b"):
        await topics.delete("orders")
    with pytest.raises(DoneInPart, match="has no master now"):
        await topics.delete("orders", accept_loss=True)
    assert await topics.names() == ["orders"]


# -- groups --------------------------------------------------------------------------------------


async def test_a_group_that_messages_wait_for_is_kept(cluster: Running) -> None:
    """From deletion, from being disabled or barred, by whichever way; until that is accepted."""
    await filled(cluster)
    groups = cluster.admin.groups
    off = SubscriptionGroupConfig("billing", consume_enable=False)
    orders: list[Callable[..., Any]] = [
        lambda **yes: groups.allow("billing", "orders", readable=False, **yes),
        lambda **yes: groups.change("billing", {"consume_enable": False}, **yes),
        lambda **yes: groups.put(off, **yes),
        lambda **yes: groups.delete("billing", offsets=True, **yes),
    ]
    for order in orders:
        with pytest.raises(LossRefused, match=r"^6 messages (of orders )?wait for group billing"):
            await order()
    assert (await groups.configs("billing"))["broker-a"].consume_enable
    for order in orders:
        assert await order(accept_loss=True)


@pytest.mark.rocketmq(brokers=2)
async def test_group_create_keeps_unnamed_settings(cluster: Running) -> None:
    groups = cluster.admin.groups
    config = SubscriptionGroupConfig("billing", consume_enable=False, retry_max_times=3)
    await groups.put(config, broker="broker-a")
    made = await groups.create("billing", {"consume_message_orderly": True})
    assert [
        (each.consume_enable, each.retry_max_times, each.consume_message_orderly)
        for each in made.values()
    ] == [(False, 3, True), (True, 16, True)]
    assert made == await groups.configs("billing")


async def test_offsets_of_a_group_that_is_gone_can_be_deleted(cluster: Running) -> None:
    """Somebody deleted the group and kept them: they showed a lag for ever."""
    await filled(cluster)
    groups = cluster.admin.groups
    await groups.delete("billing", offsets=False, accept_loss=True)
    assert (await cluster.admin.offsets.lag("billing")).messages == 6
    assert await groups.delete("billing", offsets=True, accept_loss=True) == ["broker-a"]
    assert (await cluster.admin.offsets.lag("billing")).queues == {}


@pytest.mark.rocketmq(brokers=2)
async def test_a_group_forgets_a_topic_that_it_has_left(cluster: Running) -> None:
    """Its lag there would grow for ever; where it never was there is nothing to forget."""
    await filled(cluster)
    offsets = cluster.admin.offsets

    async def both_brokers_know_the_group():
        return len((await offsets.lag("billing")).queues) >= 16

    await until(both_brokers_know_the_group, 10)
    with pytest.raises(LossRefused, match="6 messages of orders wait for group billing"):
        await offsets.forget("billing", "orders")
    assert await offsets.forget("billing", "orders", accept_loss=True) == ["broker-a", "broker-b"]
    assert (await offsets.lag("billing")).queues == {}
    with pytest.raises(BadPlace, match="group billing has no offset in topic orders"):
        await offsets.forget("billing", "orders", accept_loss=True)


async def test_a_clone_that_skips_messages_needs_a_yes(cluster: Running) -> None:
    """A group that has consumed nothing yet has nothing to lose by it; one that waits has."""
    await filled(cluster)
    offsets, address = cluster.admin.offsets, cluster.brokers["broker-a"].address
    await cluster.admin.groups.put(SubscriptionGroupConfig("audit"))
    await offsets.clone("billing", "audit")
    await offsets.commit("billing", cluster.queue("orders", 7), address, 1)
    with pytest.raises(LossRefused, match="group audit would skip 1 messages"):
        await offsets.clone("billing", "audit")
    assert await offsets.clone("billing", "audit", accept_loss=True) == ["broker-a"]
    assert (await offsets.lag("audit")).messages == 5


@pytest.mark.rocketmq(brokers=2)
async def test_a_reset_tells_which_queues_it_did_not_reach(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A plan for two brokers, one of which went silent, or lost its master, after it was made."""
    await cluster.topic("orders")
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    offsets = cluster.admin.offsets
    plan = await offsets.plan_reset("billing", "orders", "last")
    silence(cluster, monkeypatch, "broker-b")
    with pytest.raises(DoneInPart, match="not on queue 0 of orders at broker-b") as half:
        await offsets.reset("billing", plan)
    assert half.value.unknown
    elsewhere = plan[0]._replace(queue=cluster.queue("orders", 0, "broker-c"))
    with pytest.raises(NoSuchBroker, match="broker-c had a master and has none now"):
        await offsets.reset("billing", [*plan, elsewhere])


async def test_no_response_is_an_error_not_a_loss(
    cluster: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Where no broker says anything, there is nothing to accept."""
    await cluster.topic("orders")
    silence(cluster, monkeypatch, "broker-a")
    for dry_run in (True, False):
        with pytest.raises(Unreachable):
            await cluster.admin.topics.create("orders", {"perm": 4}, dry_run=dry_run)
