"""A broker without a network, and lite consumers of its parent topic T."""

from contextlib import asynccontextmanager
from typing import NamedTuple

import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.lite import lite_position
from broker_trio.model.message import MessageExt
from broker_trio.model.topic import TopicConfig
from broker_trio.store.store import Draft
from broker_trio.wire.lite.bodies import (
    COMPLETE_ADD,
    PARTIAL_ADD,
    LiteSubscriptionChange,
    LiteSubscriptionChanges,
)
from broker_trio.wire.lite.headers import PopLiteMessageRequestHeader
from broker_trio.wire.pop.headers import AckMessageRequestHeader, ChangeInvisibleTimeRequestHeader
from broker_trio.wire.records.properties import format_properties
from broker_trio.wire.records.record import decode_records
from tests.unit.broker.fakes import running
from tests.unit.broker.pop.rig import Popper

PARENT = TopicConfig("T", 1, 1, attributes={"message.type": "LITE"})
WILDCARD = {"lite.sub.wildcard": "true"}
EXCLUSIVE = {"lite.sub.model": "Exclusive"}


class Reserved(NamedTuple):
    name: str
    offset: int
    attempt: int
    pop_time: int
    message: MessageExt


def seen(popped):
    """Names, offsets and attempts."""
    return [one[:3] for one in popped]


class LiteRig:
    """One client of a group. Times are in seconds."""

    def __init__(self, broker, client_id="c1", group="G"):
        self.broker, self.parts, self.store = broker, broker.parts, broker.store
        self.client_id, self.group = client_id, group
        self._caller = Popper(broker)
        self.call, self.session = self._caller.call, self._caller.session
        self.table = broker.parts.pop.state.table

    def other(self, client_id, group="G"):
        return LiteRig(self.broker, client_id, group)

    def bind(self, group="G", attributes=None, **settings):
        attributes = {"lite.bind.topic": "T", **(attributes or {})}
        self.parts.groups.put(SubscriptionGroupConfig(group, attributes=attributes, **settings))

    async def put(self, *names, body=b"x"):
        """Store one message for each name."""
        await self.store.lite.load("T", names)
        for name in names:
            properties = format_properties({"__LITE_TOPIC": name})
            draft = Draft("T", 0, body, properties, 0, 0, 77, bytes(8), 0)
            self.store.lite_writer.append(self.store.appender, draft, name)
        self.store.write_out()
        await self.store.wait_flushed(self.store.log.max_offset)
        await self.store.lite.catch_up()

    async def ask_subscribe(self, *names, action=PARTIAL_ADD, topic="T", **fields):
        change = LiteSubscriptionChange(
            action, self.client_id, self.group, topic, list(names), **fields
        )
        body = LiteSubscriptionChanges([change])
        return await self.call(RequestCode.LITE_SUBSCRIPTION_CTL, None, body)

    async def subscribe(self, *names, **fields):
        response = await self.ask_subscribe(*names, **fields)
        assert response.code == 0, response.remark

    async def send_set(self, *names):
        await self.subscribe(*names, action=COMPLETE_ADD)

    async def ask_pop(self, count=32, invisible=30, poll=0, topic="T", **fields):
        header = PopLiteMessageRequestHeader(
            client_id=self.client_id, consumer_group=self.group, topic=topic, max_msg_num=count,
            invisible_time=int(invisible * 1_000), poll_time=int(poll * 1_000), born_time=0,
            **fields,
        )  # fmt: skip
        return await self.call(RequestCode.POP_LITE_MESSAGE, header)

    async def pop(self, *arguments, **fields):
        response = await self.ask_pop(*arguments, **fields)
        assert response.code in {0, 210}, response.remark
        if response.code:
            return []
        messages = decode_records(b"".join(response.body))
        attempts = map(int, response.ext["attempts"].split(","))
        return [
            Reserved(*lite_position(message), attempt, int(response.ext["popTime"]), message)
            for message, attempt in zip(messages, attempts, strict=True)
        ]

    async def drain(self):
        """Pop and acknowledge until nothing has come for a second."""
        found = []
        while popped := await self.pop(poll=1):
            assert await self.ack(*popped) == {0}
            found += popped
        return found

    def named(self, one):
        return {
            "consumer_group": self.group, "topic": "T", "queue_id": 0, "offset": one.offset,
            "lite_topic": one.name,
            "extra_info": f"0 {one.pop_time} 1 999 0 broker-a 0 {one.offset}",
        }  # fmt: skip

    async def ack(self, *popped):
        """The set of the responses' codes."""
        headers = [AckMessageRequestHeader(**self.named(one)) for one in popped]
        return {(await self.call(RequestCode.ACK_MESSAGE, header)).code for header in headers}

    async def change(self, one, seconds, **fields):
        header = ChangeInvisibleTimeRequestHeader(
            invisible_time=int(seconds * 1_000), **self.named(one), **fields
        )
        return (await self.call(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, header)).code

    def balance(self):
        """The states that have messages, with the causes in place of `skipped`."""
        balance = self.parts.balances.of_group(self.group, ["T"])["T"].total
        assert not balance.estimates()
        assert self.parts.balances.count_lag(self.group, "T") == (balance.lag, balance.retry_leases)
        counts = balance.counts() | balance.skipped | {"skipped": 0}
        return {state: count for state, count in counts.items() if count}

    async def expire(self, *names):
        await self.store.lite.load("T", names)
        self.store.lite_writer.append_expiry(self.store.appender, "T", names)
        self.store.write_out()
        await self.store.wait_flushed(self.store.log.max_offset)
        await self.store.lite.catch_up()

    async def delete_old_segments(self):
        """Let retention delete all that is stored now, and that nothing holds."""
        for _ in range(3):
            for _ in range(20):
                self.broker.put("other", body=bytes(60_000))
                await self.store.wait_flushed(self.store.log.max_offset)
            await trio.sleep(5)
        end = self.store.log.min_offset
        disk, capacity = self.broker.disk, self.broker.disk.capacity_bytes
        disk.capacity_bytes = round(disk.used_bytes / 0.88)
        await trio.sleep(5)
        disk.capacity_bytes = capacity
        await trio.sleep(30)
        assert self.store.log.min_offset > end


@asynccontextmanager
async def opened(attributes=None, disk=None, services=(), **config):
    """Group G is bound to T. The broker is killed at the end of the block."""
    async with running("pop", "lite", "announcer", *services, disk=disk, **config) as broker:
        rig = LiteRig(broker)
        if not broker.store.log.max_offset:
            broker.parts.topics.put(PARENT)
            rig.bind(attributes=attributes, retry_max_times=1)
            await broker.parts.persister.persist_all()
        broker.store.lite.start(lambda: ["T"])
        await broker.store.lite.catch_up()
        yield rig
