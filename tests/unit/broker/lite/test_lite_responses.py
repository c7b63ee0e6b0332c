"""A lite pop's response counts each message's attempts, and old handles reach nothing."""

import pytest
import trio

from broker_trio.broker.pop import responses
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.lite import RETURNED_OFFSETS
from tests.unit.broker.lite.rig import opened, seen


async def test_response_counts_earlier_deliveries_and_a_backlog(autojump_clock, monkeypatch):
    monkeypatch.setattr(responses, "BACKLOG_MIN", 0)
    async with opened() as rig:
        await rig.subscribe("a", "b")
        await rig.put("a")
        await rig.pop(invisible=1)
        await trio.sleep(2)
        await rig.put("b")
        response = await rig.ask_pop()
        assert (response.ext["orderCountInfo"], response.ext["attempts"]) == ("0 qo0%0 1;0", "2,1")
        assert ("lapsed" in response.ext, response.backlog_count) == (False, 2)


@pytest.mark.parametrize(("finds_crashes", "attempts"), [(False, "2,2"), (True, "2,1")])
async def test_only_the_first_lapsed_message_may_have_crashed_its_consumer(
    autojump_clock, finds_crashes, attempts
):
    async with opened() as rig:
        await rig.subscribe("a")
        await rig.put("a", "a")
        await rig.pop(invisible=1)
        await trio.sleep(2)
        ext = (await rig.ask_pop(finds_crashes=finds_crashes)).ext
        assert (ext["attempts"], ext.get("lapsed")) == (attempts, "0,1" if finds_crashes else None)


async def test_returned_dead_letter_has_a_handle_and_its_earlier_attempts(autojump_clock):
    async with opened(services=["retry_mover"]) as rig:
        await rig.subscribe("a")
        await rig.pop()
        rig.parts.topics.ensure_retry("G")
        rig.broker.put("%RETRY%G", times=1, RETRY_TOPIC="T", __LITE_TOPIC="a")
        (one,) = await rig.pop(poll=5)
        assert (one.offset, one.attempt) == (RETURNED_OFFSETS, 2)
        assert "POP_CK" in one.message.properties


async def test_lite_topic_without_reservations_still_knows_what_was_delivered(autojump_clock):
    async with opened() as rig:
        await rig.subscribe("a")
        await rig.put("a", "a")
        (first,) = await rig.pop(1)
        await rig.ack(first)
        await trio.sleep(120)
        assert rig.table.lite == {}
        assert await rig.ack(first) == {0}
        for forged in (first._replace(offset=1), first._replace(name="unknown")):
            assert await rig.ack(forged) == {ResponseCode.NO_MESSAGE}
        fields = {"consumerGroup": "G", "topic": "T", "queueId": 0, "offset": 0, "liteTopic": "a"}
        fields["popTime"] = first.pop_time
        assert (await rig.call(RequestCode.POP_DEAD_LETTER, fields)).code == 0
        assert (seen(await rig.pop()), rig.broker.messages("%DLQ%G")) == ([("a", 1, 1)], [])
