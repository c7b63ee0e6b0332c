"""Nameservers and brokers that answer from dicts, over streams in memory, on either event loop.

net = FakeNet(brokers=2, nameservers=2)         ns0:9876, ns1:9876, b0:10911, b1:10911
net.mood["b0:10911"] = SILENT                   takes everything, answers nothing
net.stored                                      (broker, queue, body, properties) as they came
net.messages                                    the same by queue, as records
net.open                                        streams that nobody closed
"""

import math
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from typing import Any, Self

import anyio

from broker_trio.client.connect import Client, connect
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.message import MessageExt
from broker_trio.model.route import BrokerData, MessageQueue, QueueData, TopicRouteData
from broker_trio.wire.bodies.heartbeat import HeartbeatData, decode_heartbeat
from broker_trio.wire.bodies.route import ClusterInfo, encode_cluster_info, encode_route
from broker_trio.wire.frames.command import RESPONSE, Command, Serialize
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode
from broker_trio.wire.records.batch import decode_batch
from broker_trio.wire.records.properties import parse_properties

DOWN, SILENT, DARK, CLOSING = "down", "silent", "dark", "closing"
"""Refuses connections; answers nothing; nor a new connection; closes when a send comes.

A ResponseCode refuses sends and whatever else a broker is asked.
"""
SENDS = (RequestCode.SEND_MESSAGE_V2, RequestCode.SEND_BATCH_MESSAGE)
PROBE = 26_000
STORE_HOST = "127.0.0.1:10911"

Respond = Callable[[Command], Command | None]
NOTHING = Command(0)
"""An `Respond` that is never sent. None closes the connection."""


def yes(body: bytes = b"", **ext: str) -> Command:
    return Command(ResponseCode.SUCCESS, ext=dict(ext), body=body)


def no(code: ResponseCode, remark: str = "") -> Command:
    return Command(code, remark=remark)


class FakeStream:
    """One connection of a client to one address."""

    def __init__(self, response: Respond, address: str = "") -> None:
        self.address, self._respond = address, response
        self.closed: Callable[[FakeStream], None] = lambda _stream: None
        self._frames = FrameBuffer()
        self._give, self._take = anyio.create_memory_object_stream[bytes](math.inf)

    async def send(self, item: bytes) -> None:
        await anyio.lowlevel.checkpoint()
        self._frames.receive_data(item)
        while (command := self._frames.next_command()) is not None:
            self._arrived(command)

    def _arrived(self, command: Command) -> None:
        response = self._respond(command)
        if response is None:
            self._give.close()
        elif response is not NOTHING and not command.is_oneway:
            response.opaque, response.flag = command.opaque, RESPONSE
            response.serialize = command.serialize
            self._give.send_nowait(encode(response))

    def request(self, command: Command) -> None:
        """The broker asks something of the client."""
        self._give.send_nowait(encode(command))

    def cut(self) -> None:
        """The peer is gone; closing tells the client."""
        self._give.close()

    async def receive(self, max_bytes: int = 65536) -> bytes:
        return await self._take.receive()

    async def aclose(self) -> None:
        self._give.close()
        self._take.close()
        self.closed(self)


class FakeNet:
    """The cluster. `topics` is topic to broker name to write queues; TBW102 is there."""

    cluster, durability, refusal = "DefaultCluster", "disk", "told to refuse"

    def __init__(self, *, brokers: int = 1, nameservers: int = 1) -> None:
        self.nameservers = [f"ns{n}:9876" for n in range(nameservers)]
        self.brokers = {f"b{n}": f"b{n}:10911" for n in range(brokers)}
        self.topics: dict[str, dict[str, int]] = {"TBW102": dict.fromkeys(self.brokers, 8)}
        self.perm: dict[tuple[str, str], int] = {}
        self.headless: set[str] = set()  # brokers of which only a slave is there
        self.acting: set[str] = set()  # brokers whose slave stands in for the master
        self.knows: dict[str, set[str]] = {}  # by nameserver: the topics, where not all of them
        self.mood: dict[str, object] = {}
        self.apache: set[str] = set()
        self.asked: list[tuple[str, int]] = []
        self.serialized: set[Serialize] = set()
        self.stored: list[tuple[str, int, bytes, dict[str, str]]] = []
        self.messages: dict[MessageQueue, list[MessageExt]] = defaultdict(list)
        self.beats: list[tuple[str, HeartbeatData]] = []
        self.left: list[tuple[str, str]] = []
        self.open: set[FakeStream] = set()
        self.opened = 0
        self.epoch: dict[str, str] = {}  # by broker name: of those in a pair

    def topic(self, name: str, queues: int = 2) -> Self:
        self.topics[name] = dict.fromkeys(self.brokers, queues)
        return self

    def queues_of(self, topic: str) -> dict[str, int] | None:
        """Write queues by broker name."""
        return self.topics.get(topic)

    def client(self, **options: Any) -> Client:
        return connect(self.nameservers, connect=self.connect, **options)

    def down(self, *addresses: str) -> None:
        """Their servers end: connections break, new ones are refused."""
        for address in addresses:
            self.mood[address] = DOWN
            for stream in [stream for stream in self.open if stream.address == address]:
                stream.cut()

    def times(self, address: str, code: int) -> int:
        return self.asked.count((address, code))

    async def connect(self, address: str) -> FakeStream:
        await anyio.lowlevel.checkpoint()
        known = {*self.nameservers, *self.brokers.values()}
        if self.mood.get(address) == DOWN or address not in known:
            raise ConnectionRefusedError(111, "Connection refused")
        if self.mood.get(address) == DARK:
            await anyio.sleep_forever()
        stream = FakeStream(partial(self._through, address), address)
        stream.closed = self.open.discard
        self.open.add(stream)
        self.opened += 1
        return stream

    def _through(self, address: str, command: Command) -> Command | None:
        mood = self.mood.get(address)
        self.asked.append((address, command.code))
        if mood in {SILENT, DARK}:
            return NOTHING
        if command.serialize is Serialize.CBOR and address in self.apache:
            return None
        if mood == CLOSING and command.code in SENDS:
            return None
        return self.respond(address, command)

    def respond(self, address: str, command: Command) -> Command | None:
        if command.code == PROBE:
            return no(ResponseCode.REQUEST_CODE_NOT_SUPPORTED)
        self.serialized.add(command.serialize)
        if address in self.nameservers:
            return self._nameserver(address, command)
        return self._broker(address, command)

    def _id(self, name: str, nameserver: str) -> int:
        """1 where no nameserver, or not this one (`name@nameserver`), knows it as the master."""
        return int(bool({name, f"{name}@{nameserver}"} & {*self.headless}))

    def _nameserver(self, address: str, command: Command) -> Command:
        datas = [
            BrokerData(self.cluster, name, {self._id(name, address): at}, None, name in self.acting)
            for name, at in self.brokers.items()
        ]
        if command.code == RequestCode.GET_BROKER_CLUSTER_INFO:
            names = {self.cluster: [*self.brokers]}
            info = ClusterInfo({data.broker_name: data for data in datas}, names)
            return yes(encode_cluster_info(info, command.serialize))
        if command.code != RequestCode.GET_ROUTEINFO_BY_TOPIC:
            return no(ResponseCode.REQUEST_CODE_NOT_SUPPORTED)
        topic = str(command.ext["topic"])
        queues = self.queues_of(topic)
        if queues is None or topic not in self.knows.get(address, {topic}):
            return no(ResponseCode.TOPIC_NOT_EXIST, "no route")
        route = TopicRouteData(
            [
                QueueData(name, count, count, self.perm.get((topic, name), 6))
                for name, count in queues.items()
            ],
            [data for data in datas if data.broker_name in queues],
        )
        return yes(encode_route(route, command.serialize))

    def _broker(self, address: str, command: Command) -> Command:
        name = next(name for name, where in self.brokers.items() if where == address)
        if command.code == RequestCode.HEART_BEAT:
            self.beats.append((name, decode_heartbeat(command.body, command.serialize)))
            return yes()
        if command.code == RequestCode.UNREGISTER_CLIENT:
            groups = command.ext.get("producerGroup") or command.ext.get("consumerGroup")
            self.left.append((name, str(groups)))
            return yes()
        mood = self.mood.get(address)
        if isinstance(mood, ResponseCode):
            return no(mood, self.refusal)
        if command.code not in SENDS:
            return no(ResponseCode.REQUEST_CODE_NOT_SUPPORTED)
        return self._store(name, command)

    def _store(self, name: str, command: Command) -> Command:
        queue = MessageQueue(str(command.ext["b"]), name, int(command.ext["e"]))
        kept = self.messages[queue]
        first = len(kept)
        items = [(command.body, str(command.ext.get("i", "")).encode())]
        if command.code == RequestCode.SEND_BATCH_MESSAGE:
            items = [(item.body, item.properties) for item in decode_batch(command.body)]
        for body, raw in items:
            properties = parse_properties(raw)
            self.stored.append((name, queue.queue_id, body, properties))
            message = MessageExt(
                topic=queue.topic,
                queue_id=queue.queue_id,
                queue_offset=len(kept),
                physical_offset=len(self.stored),
                store_host=STORE_HOST,
                stored_body=body,
                sys_flag=int(command.ext.get("f", 0)),
                store_timestamp_ms=len(kept),
                properties=properties,
            )
            kept.append(message)
        ids = ",".join(message.offset_message_id for message in kept[first:])
        response = yes(msgId=ids, queueId=str(queue.queue_id), queueOffset=str(first))
        if self.brokers[name] not in self.apache:
            response.ext["durability"] = self.durability
        if name in self.epoch:
            response.ext["epoch"] = self.epoch[name]
        return response
