"""The test kit's embedded cluster, with what tests of the admin client do to it."""

from collections.abc import Iterable

from broker_trio.client.connect import Client
from broker_trio.model.codes import RequestCode
from broker_trio.model.message import PROPERTY_KEYS, PROPERTY_TAGS, PROPERTY_UNIQ_KEY
from broker_trio.model.route import MessageQueue
from broker_trio.model.topic import TopicConfig
from broker_trio.testing.rocketmq import RocketMQ
from broker_trio.wire.headers.send import (
    ConsumerSendMsgBackRequestHeader,
    SendMessageV2RequestHeader,
)
from broker_trio.wire.records.properties import format_properties


class Running:
    """A running cluster and an admin client of it."""

    def __init__(self, rocketmq: RocketMQ, mq: Client, brokers: Iterable[str] = ()) -> None:
        """`brokers` names those that run, if not all do."""
        self.rocketmq, self.admin = rocketmq, mq.admin
        self.calls, self.nameservers = mq.session.calls, mq.session.nameservers
        self.brokers = {name: rocketmq.machines.app(name) for name in brokers or rocketmq.addresses}

    async def topic(self, name: str, queues: int = 1) -> None:
        await self.admin.topics.put(TopicConfig(name, queues, queues))

    async def send(
        self,
        topic: str,
        body: bytes,
        *,
        queue: int = 0,
        broker: str = "broker-a",
        sys_flag: int = 0,
        **properties: str,
    ) -> str:
        """Store one message; its offset message id. `tag`, `key` and `uniq` are properties."""
        known = {"tag": PROPERTY_TAGS, "key": PROPERTY_KEYS, "uniq": PROPERTY_UNIQ_KEY}
        named = {known.get(name, name): value for name, value in properties.items()}
        header = SendMessageV2RequestHeader(
            producer_group="tests", topic=topic, default_topic="TBW102",
            default_topic_queue_nums=4, queue_id=queue, sys_flag=sys_flag, born_timestamp=1_000,
            flag=0, properties=format_properties(named).decode() or None, bname=broker,
        )  # fmt: skip
        address = self.brokers[broker].address
        response = await self.calls.ask(address, RequestCode.SEND_MESSAGE_V2, header, body)
        return str(response.ext["msgId"])

    async def kill_off(self, group: str, message_id: str, **fields: object) -> None:
        """Make a stored message a dead letter of the group, as a consumer that gives up does."""
        message = await self.admin.messages.by_id(message_id)
        header = ConsumerSendMsgBackRequestHeader(
            offset=message.physical_offset, group=group, delay_level=-1, **fields
        )
        await self.calls.ask(message.store_host, RequestCode.CONSUMER_SEND_MSG_BACK, header)

    async def commit(self, offset: int, *, queue: int = 0, broker: str = "broker-a") -> None:
        """Set the offset of the group billing in one queue of the topic orders."""
        at = self.queue("orders", queue, broker)
        await self.admin.offsets.commit("billing", at, self.brokers[broker].address, offset)

    def queue(self, topic: str, queue_id: int = 0, broker: str = "broker-a") -> MessageQueue:
        return MessageQueue(topic, broker, queue_id)
