"""The ledger's reads through the client that applications use."""

import pytest

from broker_trio.client.produce.receipt import Durability, Receipt
from broker_trio.model.codes import ResponseCode
from broker_trio.model.message import MessageExt, SysFlag
from broker_trio.ops.ledger.through_client import (
    LedgerTopicSource,
    body_of,
    options_of,
    sender,
    sent_of,
)
from broker_trio.ops.ledger.write import WritingPlan
from broker_trio.testing import RocketMQ
from tests.unit.client.fake_net import FakeNet

BODY = b"x" * 6_000


def test_the_epoch_of_a_receipt_is_recorded() -> None:
    """A drill needs it to find two replicas that acknowledge at once."""
    receipt = Receipt("SUCCESS", "", "", "drill", "broker-a", 0, 0, Durability.NOT_TOLD)
    assert [sent_of(receipt._replace(epoch=epoch)).epoch for epoch in (7, None)] == [7, 0]


@pytest.mark.parametrize(
    ("attempts", "resend", "tries"), [(1, True, 1), (3, False, 1), (3, True, 3)]
)
async def test_incomplete_receipt_is_recorded_with_its_position_and_all_its_tries(
    autojump_clock, caplog, attempts, resend, tries
) -> None:
    """Otherwise the judge would blame a broker for the copies that the client has sent."""
    net = FakeNet().topic("drill", 1)
    store = net._store

    def store_late(name, command):
        response = store(name, command)
        response.code = ResponseCode.FLUSH_SLAVE_TIMEOUT
        return response

    net._store = store_late
    plan = WritingPlan(topic="drill", attempts=attempts, resend=resend)
    async with net.client(**options_of(plan, 5)) as mq:
        result = await sender(mq, plan)(b"x", "key")
    assert result[:5] == ("unknown", "b0", 0, tries - 1, "disk")
    assert (result.cause, result.tries, len(net.stored)) == ("FLUSH_SLAVE_TIMEOUT", tries, tries)
    assert caplog.messages == []


async def test_compressed_bodies_are_read_as_they_were_sent(rocketmq_simulated: RocketMQ) -> None:
    """By the ledger, and by whoever looks at the record of a consumed message."""
    await rocketmq_simulated.create_topic("drill")
    async with rocketmq_simulated.connect(compress_above_bytes=100) as mq:
        await mq.send("drill", BODY)
        batch = await LedgerTopicSource(mq, "drill").pull("broker-a", 0, 0, 10)
        async with (
            mq.subscribe("drill", group="g", start="first") as messages,
            await anext(messages) as message,
        ):
            assert (message.body, message.record.body) == (BODY, BODY)
            assert len(message.record.stored_body) < 100
    assert [one.body for one in batch.messages] == [BODY]


def test_undecodable_body_is_judged_as_stored() -> None:
    """Another program's message does not end the reading."""
    strange = MessageExt(
        topic="t",
        queue_id=0,
        queue_offset=0,
        physical_offset=0,
        stored_body=b"?",
        sys_flag=SysFlag.COMPRESSED | 0x400,
    )
    assert body_of(strange) == b"?"
