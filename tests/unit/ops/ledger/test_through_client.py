"""The ledger's reads through the client that applications use."""

from broker_trio.client.produce.receipt import Durability, Receipt
from broker_trio.model.message import MessageExt, SysFlag
from broker_trio.ops.ledger.through_client import LedgerTopicSource, body_of, sent_of
from broker_trio.testing import RocketMQ

BODY = b"x" * 6_000


def test_the_epoch_of_a_receipt_is_recorded() -> None:
    """A drill needs it to find two replicas that acknowledge at once."""
    receipt = Receipt("SUCCESS", "", "", "drill", "broker-a", 0, 0, Durability.NOT_TOLD)
    assert [sent_of(receipt._replace(epoch=epoch)).epoch for epoch in (7, None)] == [7, 0]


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
