"""What a closed connection has left is absent, or stored before the sends of the next one."""

import msgspec
import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.broker.config import QuotasSection
from broker_trio.model.codes import LanguageCode
from broker_trio.wire.frames.command import ONEWAY
from broker_trio.wire.frames.serialize import encode
from tests.sim.auto_pair import OldRoute, auto_pair, send_of
from tests.sim.servers import TOPIC, started
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SYNC

pytestmark = pytest.mark.medium

JAVA, GO = LanguageCode.JAVA, LanguageCode.GO
TAKEN, LEFT = 300, 900  # The first sends congest the pair, so that the others wait.


async def write_sends(sender, numbers, language=JAVA, flag=0):
    sends = (msgspec.structs.replace(send_of(one, flag), language=language) for one in numbers)
    await sender.stream.send_all(b"".join(map(encode, sends)))
    await trio.sleep(0.1)


async def reconnect_while_the_slave_hangs(world, language, flag, next_host):
    """Return how many sends are stored before the one on the new connection, and in all."""
    pair = await started(world, SYNC, "sync")
    await pair.send(1)
    queues = pair.parts("a").store.queues
    first = queues.max_offset(TOPIC, 0)
    old = await OldRoute.to(pair, "a")
    pair.node("b").disk.hang()
    await write_sends(old, range(TAKEN), language)
    await write_sends(old, range(TAKEN, TAKEN + LEFT), language, flag)
    await old.stream.aclose()
    new = await OldRoute.to(pair, "a", next_host)
    await write_sends(new, [TAKEN + LEFT], language)
    pair.node("b").disk.resume()
    (response,) = await new.read_responses(1)
    await trio.sleep(2)
    return int(response.ext["queueOffset"]) - first, queues.max_offset(TOPIC, 0) - first


@pytest.mark.parametrize("next_host", ["old", "behind another address"])
@simulated(1)
async def test_send_that_was_given_up_is_dropped_and_counted(world, next_host):
    with capture_logs() as logged:
        before, total = await reconnect_while_the_slave_hangs(world, JAVA, 0, next_host)
    (line,) = [line for line in logged if line["event"] == "connection.sends_abandoned"]
    assert total == before + 1
    assert before + line["sends"] == TAKEN + LEFT


@pytest.mark.parametrize(("language", "flag"), [(JAVA, ONEWAY), (GO, 0)])
@simulated(2)
async def test_oneway_sends_are_stored_before_those_of_the_next_connection(world, language, flag):
    stored = await reconnect_while_the_slave_hangs(world, language, flag, "old")
    assert stored == (TAKEN + LEFT, TAKEN + LEFT + 1)


@simulated(2)
async def test_another_host_does_not_wait_for_what_a_connection_has_left(world):
    before, total = await reconnect_while_the_slave_hangs(world, JAVA, ONEWAY, "other")
    assert before < TAKEN + LEFT < total


@simulated(4)
async def test_refusals_of_a_quota_for_a_closed_connection_hold_up_no_later_one(world):
    pair = await started(world, SYNC, "sync")
    await pair.send(1)
    pair.parts("a").send.admission.quotas.configure(QuotasSection(topic_messages_per_s={"*": 1}))
    old = await OldRoute.to(pair, "a")
    await write_sends(old, range(5_000), flag=ONEWAY)
    await old.stream.aclose()
    with trio.fail_after(2):
        await (await OldRoute.to(pair, "a")).ask(send_of(0))


@simulated(3)
async def test_held_oneway_sends_are_forwarded_before_those_of_the_next_connection(world):
    pair = await auto_pair(world)
    first = pair.parts("a").store.queues.max_offset(TOPIC, 0)
    old = await OldRoute.to(pair, "a")
    end = await pair.send_action("a", "pause")
    await write_sends(old, range(TAKEN), flag=ONEWAY)
    await old.stream.aclose()
    new = await OldRoute.to(pair, "a")
    await write_sends(new, [TAKEN])
    await pair.send_action("b", "handover", end)
    (response,) = await new.read_responses(1)
    assert int(response.ext["queueOffset"]) == first + TAKEN
