"""Checks the balance of a group against what real clients did, in virtual time."""

import pytest
import trio

from broker_trio import sql
from broker_trio.broker.metrics.group_samples import group_samples
from broker_trio.client.admin.partial import allow_partial
from broker_trio.sim.world import World
from tests.sim.clients import TOPIC, Member, client, numbered, send
from tests.sim.groups.balances import EXPIRING, balance, exact
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SYNC, SimCluster
from tests.simulator.cluster.pair import ONE_CACHE, Pair
from tests.simulator.cluster.pair_operator import Operator
from tests.waiting import until

pytestmark = pytest.mark.medium


COMMITTED_S = 6  # members commit every 5 s
HELD_S = 40  # a held pull passes filtered messages when it ends
each_mode = pytest.mark.parametrize("mode", ["clustering", "pop"])


async def create(cluster: SimCluster, queues: int = 1, topic: str = TOPIC) -> None:
    async with client(cluster, "admin") as mq:
        await mq.admin.topics.create(topic, {"read_queue_nums": queues, "write_queue_nums": queues})
    await trio.sleep(1)


async def reading(cluster: SimCluster, mode: str, name: str = "c1", **options: object) -> Member:
    if mode != "clustering":
        options["mode"] = mode
    return await Member(cluster, name, **{"start": "first", **options}).joined()


async def reset(cluster: SimCluster, to: object) -> None:
    async with client(cluster, "admin") as mq:
        await mq.admin.offsets.reset("g", await mq.admin.offsets.plan_reset("g", TOPIC, to))


@each_mode
@pytest.mark.parametrize("wanted", ["new", sql("TAGS = 'new'")])
@simulated(1, brokers=2)
async def test_every_message_is_in_one_state(cluster: SimCluster, mode: str, wanted: str) -> None:
    await create(cluster, 2)
    member = await reading(cluster, mode, filter=wanted, fail={"bad": 99})
    await send(cluster, numbered(3), tag="other")
    await send(cluster, [*numbered(8), "bad"], tag="new")
    await trio.sleep(HELD_S)
    await member.stop()
    await send(cluster, numbered(5), tag="new")
    assert await exact(cluster) == {"done": 8, "filtered": 3, "retrying": 1, "waiting": 5}


@each_mode
@simulated(2)
async def test_a_fetched_message_waits_again_when_its_member_is_gone(
    cluster: SimCluster, mode: str
) -> None:
    await create(cluster)
    await reading(cluster, mode, handle_s=100)
    await send(cluster, numbered(2))
    await trio.sleep(1)
    assert await exact(cluster) == {"in_flight": 2}
    cluster.world.network.isolate("c1")
    await trio.sleep(200)
    assert {"retrying" if mode == "pop" else "waiting": 2} == await exact(cluster)


@each_mode
@simulated(3, store=SYNC)
async def test_dead_letters_count_for_their_own_topic_after_a_restart(
    cluster: SimCluster, mode: str
) -> None:
    for topic, bodies in ((TOPIC, ["bad", "good"]), ("other", ["bad", "bad"])):
        await create(cluster, topic=topic)
        await send(cluster, bodies, topic)
        member = await reading(cluster, mode, topic, topic=topic, fail={"bad": 99}, retries_max=0)
        await trio.sleep(HELD_S)
        await member.stop()
    await cluster.stop("b0")
    await cluster.up("b0")
    assert await exact(cluster) == {"done": 1, "dead": 1}
    assert await exact(cluster, "other") == {"dead": 2}


@pytest.mark.parametrize(("state", "retries"), [("dead", 0), ("retrying", 16)])
@simulated(3)
async def test_copy_from_a_deleted_topic_displaces_no_done_message_unmarked(
    cluster: SimCluster, state: str, retries: int
) -> None:
    async def consume(host: str, bodies: list[str]) -> None:
        await create(cluster)
        await send(cluster, bodies)
        member = await reading(cluster, "clustering", host, fail={"bad": 99}, retries_max=retries)
        await trio.sleep(COMMITTED_S)
        await member.stop()

    await consume("c1", ["bad"])
    assert await exact(cluster) == {state: 1}
    async with client(cluster, "admin") as mq:
        await mq.admin.topics.delete(TOPIC, accept_loss=True)
    await consume("c2", numbered(3))
    bounds = (await balance(cluster)).bounds()
    assert (bounds["done"].most, bounds[state].least) == (3, 0)


@each_mode
@simulated(4)
async def test_a_reset_back_takes_skips_and_filtered_messages_back(
    cluster: SimCluster, mode: str
) -> None:
    await create(cluster)
    await send(cluster, ["other"], tag="other")
    await send(cluster, numbered(2), tag="new")
    member = await reading(cluster, mode, filter="new")
    await until(lambda: len(member.got) == 2)
    await member.stop()
    await send(cluster, numbered(4), tag="new")
    await reset(cluster, "last")
    assert await exact(cluster) == {"filtered": 1, "done": 2, "reset": 4}
    await reset(cluster, 5)
    assert await exact(cluster) == {"filtered": 1, "done": 2, "reset": 2, "waiting": 2}
    await reset(cluster, "first")
    assert await exact(cluster) == {"waiting": 7}
    await member.joined()
    await trio.sleep(COMMITTED_S)
    assert await exact(cluster) == {"filtered": 1, "done": 6}


@each_mode
@simulated(5, store=EXPIRING)
async def test_deleted_messages_count_once_before_and_after_the_group_passes_them(
    cluster: SimCluster, mode: str
) -> None:
    await create(cluster)
    member = await reading(cluster, mode)
    await trio.sleep(1)
    await member.stop()
    await send(cluster, ["x" * 3_000] * 40)
    queues = cluster.parts("b0").store.queues
    await until(lambda: queues.min_offset(TOPIC, 0))
    deleted = queues.min_offset(TOPIC, 0)
    assert {"retention": deleted, "waiting": 40 - deleted} == await exact(cluster)
    await member.joined()
    await trio.sleep(COMMITTED_S)
    await member.stop()
    await cluster.stop("b0")
    await cluster.up("b0")
    assert {"retention": deleted, "done": 40 - deleted} == await exact(cluster)
    skipped = [
        (one.labels, one.value)
        for one in group_samples(cluster.parts("b0"), 0)
        if one.name == "brokertrio_consumer_skipped_messages"
    ]
    assert [((TOPIC, "g", "retention"), deleted)] == skipped


@each_mode
@simulated(10)
async def test_a_damaged_record_is_a_skip_in_the_metrics(cluster: SimCluster, mode: str) -> None:
    await create(cluster)
    await send(cluster, ["x" * 200] * 3)
    parts = cluster.parts("b0")
    body_at = parts.store.queues.get(TOPIC, 0).unit_at(1).physical_offset + 150
    cluster.node("b0").disk.flip_bit(f"commitlog/{0:020d}", 8 * body_at)
    parts.store.log.checksums.catch_up(keep_bytes=0)  # as after a restart
    await reading(cluster, mode)
    await trio.sleep(COMMITTED_S)
    assert await exact(cluster) == {"done": 2, "damaged": 1}
    samples = {
        one.labels[2]: one.value
        for one in group_samples(parts, 0)
        if one.name.startswith("brokertrio_consumer_") and len(one.labels) == 3 and one.value
    }
    assert samples == {"done": 2, "skipped": 1, "damaged": 1}


async def skip_twice(cluster: SimCluster) -> dict[str, int]:
    """Let the group start behind 5 messages, consume 1, and be reset over 3."""
    await create(cluster)
    await send(cluster, numbered(5))
    member = await reading(cluster, "clustering", start="last")
    await send(cluster, ["m"])
    await until(lambda: member.got)
    await member.stop()
    await send(cluster, numbered(3))
    await reset(cluster, "last")
    return {"started_later": 5, "done": 1, "reset": 3}


@simulated(6, store=SYNC)
async def test_skips_survive_a_power_loss_just_after_a_reset(cluster: SimCluster) -> None:
    expected = await skip_twice(cluster)
    await cluster.end("b0", power=True)
    await cluster.up("b0")
    assert expected == await exact(cluster)


@simulated(7)
async def test_skips_survive_a_failover(world: World) -> None:
    pair = Pair(world, ONE_CACHE)
    await pair.start()
    await pair.wait_healthy()
    expected = await skip_twice(pair)
    await trio.sleep(1)
    await pair.end("b0")
    await trio.sleep(10)
    await Operator(pair).promote("b1")
    await trio.sleep(5)
    assert expected == await exact(pair)


@simulated(8, brokers=2)
async def test_a_silent_broker_makes_no_figure_zero(cluster: SimCluster) -> None:
    await create(cluster)
    await (await reading(cluster, "clustering")).stop()
    await send(cluster, numbered(2))
    cluster.world.network.boot("operator")
    cluster.world.network.cut("operator", "b1")
    with allow_partial() as omissions:
        figures = (await balance(cluster)).figures()
    assert list(omissions.brokers) == ["b1"]
    assert (figures["waiting"], figures["dead"], figures["skipped"]) == (1, None, None)


@simulated(9)
async def test_the_progress_of_broadcasting_members_is_unknown(cluster: SimCluster) -> None:
    await create(cluster)
    await send(cluster, numbered(2))
    await reading(cluster, "broadcast")
    figures = (await balance(cluster)).figures()
    assert {state: count for state, count in figures.items() if count is not None} == {"unknown": 2}


@simulated(40)
async def test_a_queue_that_nobody_may_read_adds_no_lag(cluster: SimCluster) -> None:
    await create(cluster, 2)
    await (await reading(cluster, "clustering")).stop()
    await send(cluster, numbered(4))
    async with client(cluster, "admin") as mq:
        await mq.admin.topics.change(TOPIC, {"read_queue_nums": 1}, accept_loss=True)
    found = await balance(cluster)
    assert (found.waiting, found.lag) == (4, 2)
