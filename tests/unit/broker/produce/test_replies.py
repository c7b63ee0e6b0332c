"""The broker forwards replies to their requesters, and tells the replier what became of them."""

import json

import pytest
import trio
import trio.testing

from broker_trio.broker.produce import replies
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.wire.frames.command import Command
from broker_trio.wire.records.properties import parse_properties
from tests.unit.broker.fakes import FakeSession, Silent, send_fields

TOPIC = "DefaultCluster_REPLY_TOPIC"


def register(broker, session, client_id="c", group="P"):
    beat = {"clientID": client_id, "producerDataSet": [{"groupName": group}]}
    assert broker.ask(34, body=json.dumps(beat).encode(), session=session).code == 0
    return session


async def reply(broker, to="c", body=b"42", topic=TOPIC):
    return await broker.ask_later(325, send_fields(b=topic, i=f"REPLY_TO_CLIENT\x01{to}"), body)


async def test_a_reply_reaches_the_newest_connection_of_its_client(autojump_clock, broker):
    """An older connection may be dead without the broker knowing. A copy is stored."""
    old = register(broker, FakeSession(), group="other")
    new = register(broker, FakeSession(reply=Command(0)))
    response = await reply(broker)
    broker.store.write_out()
    assert (response.code, old.sent, new.codes(), new.sent[0].body) == (0, [], [326], b"42")
    assert "PUSH_REPLY_TIME" in parse_properties(new.sent[0].ext["properties"])
    assert [each.offset_message_id for each in broker.messages(TOPIC)] == [response.ext["msgId"]]
    for session in (old, new):
        broker.parts.closed(session)
    assert "'c' is not connected" in (await reply(broker)).remark
    assert broker.parts.replies.counts == {"delivered": 1, "no_requester": 1, "unconfirmed": 0}


async def test_a_reply_that_is_not_stored_is_still_delivered(autojump_clock, broker):
    """No reply gets into another topic, and a replica that may not write stores none."""

    def refuse(_count, _refusals):
        raise Refused(ResponseCode.NO_PERMISSION, "a slave")

    register(broker, FakeSession(reply=Command(0)))
    responses = [await reply(broker, topic=name) for name in ("SCHEDULE_TOPIC_XXXX", "../x")]
    responses.append(await reply(broker, body=b""))
    broker.parts.role.check_write = refuse
    responses.append(await reply(broker))
    assert [(each.code, each.ext["msgId"]) for each in responses] == [(0, "0")] * 4
    assert broker.store.log.max_offset == 0


@pytest.mark.parametrize(
    ("session", "cause"),
    [
        (Silent(), "within 10 s"),
        (FakeSession(reply=trio.ClosedResourceError()), "disconnected"),
        (FakeSession(reply=Command(3)), "responded with code 3"),
    ],
)
async def test_an_unconfirmed_reply_is_no_success(autojump_clock, broker, session, cause):
    """The replier gets Apache's code 1."""
    register(broker, session)
    response = await reply(broker)
    assert (response.code, cause in response.remark) == (1, True)


@pytest.mark.parametrize(
    ("changes", "code", "cause"),
    [
        ({"to": ""}, 1, "no property REPLY_TO_CLIENT"),
        ({"to": "x" * 30_000}, 1, "is not connected"),
        ({"to": "x" * 40_000}, 13, "32767"),
        ({"body": b"x" * 70_000}, 13, "store.message_size_max"),
    ],
)
async def test_a_bad_reply_is_refused_in_a_short_text(autojump_clock, broker, changes, code, cause):
    """It names no requester or an impossible one, or is too large."""
    response = await reply(broker, **changes)
    assert (response.code, cause in response.remark, len(response.remark) < 400) == (
        code,
        True,
        True,
    )


async def test_a_repliers_checksum_is_not_stored(autojump_clock, broker):
    """A record that ends with a wrong one would be the end of the log at the next start."""
    await reply(broker, "c\x02MSG_REGION\x01r\x02TRACE_ON\x01t\x02__CRC32#\x010000000000")
    broker.store.write_out()
    assert await broker.store.reader.record_at(0) is not None


async def test_a_replier_cannot_make_the_requesters_header_large(autojump_clock, broker):
    """The three names that it chooses are cut."""
    requester, long = register(broker, FakeSession(reply=Command(0))), "x" * 80_000
    await broker.ask_later(325, send_fields(a=long, b=long, c=long, i="REPLY_TO_CLIENT\x01c"))
    assert len(str(requester.sent[0].ext)) < 2_000


async def test_a_silent_requester_harms_no_other(autojump_clock, broker, monkeypatch):
    """Replies that wait for it have a limit, and leave room again when they time out."""
    monkeypatch.setattr(replies, "REQUESTER_BYTES_MAX", 100)
    register(broker, Silent())
    register(broker, FakeSession(reply=Command(0)), "other")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(reply, broker, "c", b"x" * 100)
        await trio.sleep(1)
        assert [(await reply(broker, to)).code for to in ("c", "other")] == [2, 0]
    assert (await reply(broker)).code == 1
