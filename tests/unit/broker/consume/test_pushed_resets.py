"""The reset that a broker sends to Java's orderly consumer, which commits but does not pull."""

import json

import pytest
import trio

from broker_trio.broker.groups.offsets import PUSH_AGAIN_S
from broker_trio.model.codes import LanguageCode, RequestCode
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.bodies.offsets import decode_reset_offset
from tests.unit.broker.admin.java_bodies import HEARTBEAT
from tests.unit.broker.fakes import FakeSession


class OrderlyMember:
    """The member of group G that has locked queues 0 and 1 of the three of topic T."""

    def __init__(self, broker):
        self.broker, self.session = broker, FakeSession()

    async def join(self):
        await self.ask(RequestCode.HEART_BEAT, body=json.dumps(HEARTBEAT).encode())
        await self.lock("T", [0, 1])

    async def lock(self, topic, queue_ids, client_id="c"):
        queues = [{"topic": topic, "brokerName": "broker-a", "queueId": one} for one in queue_ids]
        locks = {"consumerGroup": "G", "clientId": client_id, "mqSet": queues}
        await self.ask(RequestCode.LOCK_BATCH_MQ, body=json.dumps(locks).encode())

    async def ask(self, code, ext=None, body=b""):
        response = await self.broker.ask_later(
            code, ext, body=body, session=self.session, language=LanguageCode.JAVA
        )
        assert response.code == 0, response.remark

    async def commit(self, queue_id, offset):
        ext = {"consumerGroup": "G", "topic": "T", "queueId": queue_id, "commitOffset": offset}
        await self.ask(
            RequestCode.UPDATE_CONSUMER_OFFSET, {key: str(value) for key, value in ext.items()}
        )

    def pushed(self):
        """The offsets by queue of each reset that the member has received."""
        tables = [
            decode_reset_offset(command.body, command.serialize)
            for command in self.session.sent
            if command.code == RequestCode.RESET_CONSUMER_CLIENT_OFFSET
        ]
        return [{queue.queue_id: offset for queue, offset in one.items()} for one in tables]


@pytest.fixture
async def member(broker):
    broker.parts.topics.put(TopicConfig("T", read_queue_nums=3, write_queue_nums=3))
    found = OrderlyMember(broker)
    await found.join()
    return found


async def test_commits_of_a_consumer_that_follows_a_reset_bring_no_further_one(member, broker):
    broker.parts.offsets.reset("G", "T", 0, 1)
    for offset in (0, 1, 1, 0):
        await member.commit(0, offset)
    assert member.pushed() == [{0: 1}]


async def test_all_locked_queues_are_reset_by_one_request(member, broker):
    for queue_id in range(3):
        broker.parts.offsets.reset("G", "T", queue_id, 5 + queue_id)
    for queue_id in range(3):
        await member.commit(queue_id, 0)
    assert member.pushed() == [{0: 5, 1: 6}]


async def test_locked_queue_without_a_reset_is_left_out(member, broker):
    broker.parts.offsets.reset("G", "T", 1, 6)
    await member.commit(1, 0)
    assert member.pushed() == [{1: 6}]


@pytest.mark.parametrize(("topic", "client_id"), [("T", "other"), ("U", "c")])
async def test_lock_of_another_client_or_topic_brings_no_reset(member, broker, topic, client_id):
    broker.parts.topics.put(TopicConfig("U", read_queue_nums=3, write_queue_nums=3))
    await member.lock(topic, [2], client_id)
    broker.parts.offsets.reset("G", "T", 2, 7)
    await member.commit(2, 0)
    assert member.pushed() == []


async def test_push_is_repeated_until_a_pull_reports_the_reset(autojump_clock, member, broker):
    broker.parts.offsets.reset("G", "T", 0, 1)
    for _ in range(2):
        await member.commit(0, 0)
        await trio.sleep(PUSH_AGAIN_S)
    assert broker.parts.offsets.redirect_pull("G", "T", 0, 0) == 1
    await member.commit(0, 0)
    assert member.pushed() == [{0: 1}, {0: 1}]


async def test_second_reset_is_pushed_without_a_wait(member, broker):
    for offset in (1, 2):
        broker.parts.offsets.reset("G", "T", 0, offset)
        await member.commit(0, 0)
    assert member.pushed() == [{0: 1}, {0: 2}]


async def test_commit_without_a_reset_brings_none(member):
    await member.commit(0, 0)
    assert member.pushed() == []
