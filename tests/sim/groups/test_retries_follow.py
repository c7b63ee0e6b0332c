"""Retries and returned dead letters reach a group however it consumes now."""

import pytest
import trio

from broker_trio.broker.groups import returned_letters
from broker_trio.client.admin.loss.holdings import AllHoldings
from broker_trio.client.errors import BrokerRefused
from broker_trio.model.codes import RequestCode
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.pop.headers import DeadLetterRequestHeader
from tests.sim.auto_pair import auto_pair
from tests.sim.clients import Member, client
from tests.sim.features.poppers import popping
from tests.simulated import simulated
from tests.waiting import until


async def reject_all(popper, **fields):
    while popped := await popper.pop(**fields):
        for one in popped:
            named = popper.named(one)
            del named["extra_info"]
            header = DeadLetterRequestHeader(**named, pop_time=one.handle.pop_time)
            assert (await popper.call(RequestCode.POP_DEAD_LETTER, header)).code == 0
    await trio.sleep(1)


async def send_back(cluster, *bodies):
    """Send these dead letters back, or all; return the bodies of those that were sent."""
    wanted = (lambda message: message.body in bodies) if bodies else None
    async with client(cluster, "operator") as mq:
        dead_letters = mq.admin.dead_letters
        run = dead_letters.send_back(await dead_letters.of("G"), per_s=100, wanted=wanted)
        return [one.message.body async for one in run if one.topic]


async def count_waiting(cluster):
    async with client(cluster, "operator") as mq:
        waiting = (await mq.admin.dead_letters.of("G")).waiting
    for name in cluster.broker_names:
        assert waiting == cluster.parts(name).balances.dead_waiting("G")
    return waiting


def described(popped):
    return [(one.message.topic, one.message.body, one.attempt) for one in popped]


@pytest.mark.parametrize("fields", [{}, {"order": True, "queue_id": 0}], ids=["any", "ordered"])
@simulated(1, brokers=1)
async def test_returned_dead_letter_wakes_a_pop_of_its_topic(cluster, fields):
    async with popping(cluster, count=1) as popper:
        await reject_all(popper, **fields)
        await send_back(cluster)
        began = trio.current_time()
        popped = await popper.pop(poll=20, **fields)
        assert (described(popped), trio.current_time() - began < 2) == ([("T", b"m0", 1)], True)
        assert await popper.ack(*popped) == {0}
        assert await popper.pop(poll=20, **fields) == []


@simulated(2, brokers=1)
async def test_returned_dead_letter_does_not_go_to_a_pop_of_another_topic(cluster):
    async with popping(cluster, count=1) as popper:
        cluster.parts("b0").topics.put(TopicConfig("U", 1, 1))
        await reject_all(popper)
        await send_back(cluster)
        assert await popper.pop(poll=5, topic="U") == []
        assert described(await popper.pop()) == [("T", b"m0", 1)]


@simulated(3, brokers=1)
async def test_retry_of_a_pull_reaches_the_group_that_now_pops(cluster):
    async with popping(cluster, count=1) as popper:
        member = await Member(cluster, "c", "G", topic="T", start="first", fail={"m0": 1}).joined()
        await until(lambda: member.got)
        await member.stop()
        assert described(await popper.pop(poll=20)) == [("T", b"m0", 2)]


@pytest.mark.medium
@simulated(4, brokers=1)
async def test_moved_retry_reaches_the_group_that_pulls_again_after_a_restart(cluster):
    async with popping(cluster, count=1) as popper:
        await reject_all(popper)
        await send_back(cluster)
        await trio.sleep(3)
    assert cluster.parts("b0").offsets.query("G", "%RETRY%G", 0) == 1
    await cluster.stop("b0")
    await cluster.up("b0")
    member = await Member(cluster, "c", "G", topic="T").joined()
    await trio.sleep(40)
    assert member.bodies == ["m0"]
    async with client(cluster, "operator") as mq:
        assert (await AllHoldings(mq.session.calls, mq.session.nameservers).of("b0")).unread == []


@pytest.mark.medium
@simulated(5, brokers=1)
async def test_retry_of_a_deleted_topic_is_a_dead_letter_and_blocks_no_other(cluster):
    async with popping(cluster, count=2) as popper:
        await reject_all(popper)
        await trio.sleep(40)
        await send_back(cluster)
        cluster.parts("b0").topics.put(TopicConfig("U", 1, 1))
        cluster.parts("b0").topics.delete("T")
        assert await popper.pop(poll=5, topic="U") == []
        assert await count_waiting(cluster) == 2


@pytest.mark.slow
@simulated(6)
async def test_dead_letters_that_were_left_waiting_survive_a_switchover_and_a_restart(world):
    pair = await auto_pair(world)
    async with popping(pair, "a") as popper:
        await reject_all(popper)
        assert await send_back(pair, b"m1", b"m3") == [b"m1", b"m3"]
        await trio.sleep(3)
        await pair.switch("a", "b")
        await trio.sleep(3)
        assert await count_waiting(pair) == 2
        popper.host = "b"
        assert described(await popper.pop()) == [("T", b"m1", 1), ("T", b"m3", 1)]
    for name in "ab":
        await pair.end(name)
    await pair.up("a", "b")
    await trio.sleep(20)
    assert await send_back(pair) == [b"m0", b"m2"]


@simulated(7, brokers=1)
async def test_too_many_runs_stop_the_send_back_and_lose_no_letter(cluster, monkeypatch):
    monkeypatch.setattr(returned_letters, "RUNS_MAX", 1)
    async with popping(cluster, count=5) as popper:
        await reject_all(popper)
    with pytest.raises(BrokerRefused, match="RUNS_MAX"):
        await send_back(cluster, b"m1", b"m2", b"m4")
    assert await send_back(cluster) == [b"m0", b"m3", b"m4"]
