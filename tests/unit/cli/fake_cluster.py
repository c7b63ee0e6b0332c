"""The client tests' fake cluster as commands see it: messages are read, found and administered."""

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.hosts import encode_host
from broker_trio.model.message import MessageExt
from broker_trio.model.route import MessageQueue
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.route import (
    ClusterInfo,
    encode_cluster_info,
    encode_kv_table,
    encode_topic_list,
)
from broker_trio.wire.bodies.topic_config import TopicOffset, TopicStatsTable, encode_topic_config
from broker_trio.wire.frames.command import Command
from broker_trio.wire.records.properties import format_properties
from broker_trio.wire.records.record import encode_record
from tests.unit.client.fake_net import FakeNet, no, yes

NAMESERVER = "127.0.0.1:9876"
BROKER = "127.0.0.1:10911"


class FakeCluster(FakeNet):
    """One nameserver and one broker. `topics` is topic to write queues, without TBW102.

    `registered`: whether the nameserver knows the broker; `close_on`: codes on which connections
    break; `fail_first`: how many sends are refused before one is taken.
    """

    durability, refusal = "memory", "the disk is full"

    def __init__(self) -> None:
        super().__init__()
        self.nameservers, self.brokers = [NAMESERVER], {"broker-a": BROKER}
        self.topics: dict[str, int] = {}
        self.committed: dict[tuple[str, str, int], int] = {}
        self.close_on: set[int] = set()
        self.registered = True
        self.fail_first = 0

    def queues_of(self, topic: str) -> dict[str, int] | None:
        count = 8 if topic == "TBW102" else self.topics.get(topic)
        return {"broker-a": count} if count is not None and self.registered else None

    def respond(self, address: str, command: Command) -> Command | None:
        return None if command.code in self.close_on else super().respond(address, command)

    def _nameserver(self, address: str, command: Command) -> Command:
        match command.code:
            case RequestCode.GET_BROKER_CLUSTER_INFO if not self.registered:
                return yes(encode_cluster_info(ClusterInfo(), command.serialize))
            case RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER:
                names = [*self.topics, "TBW102", "%RETRY%g", "broker-a"] if self.registered else []
                return yes(encode_topic_list(names, command.serialize))
            case RequestCode.DELETE_TOPIC_IN_NAMESRV:
                self.topics.pop(str(command.ext["topic"]), None)
                return yes()
        return super()._nameserver(address, command)

    def _broker(self, address: str, command: Command) -> Command:
        handler = {
            RequestCode.UPDATE_AND_CREATE_TOPIC: self._create,
            RequestCode.GET_TOPIC_CONFIG: self._config,
            RequestCode.GET_TOPIC_STATS_INFO: self._stats,
            RequestCode.DELETE_TOPIC_IN_BROKER: lambda _command: yes(),
            RequestCode.GET_BROKER_RUNTIME_INFO: self._runtime,
            RequestCode.QUERY_CONSUMER_OFFSET: self._offset,
            RequestCode.UPDATE_CONSUMER_OFFSET: self._commit,
            RequestCode.GET_MIN_OFFSET: lambda _command: yes(offset="0"),
            RequestCode.GET_MAX_OFFSET: lambda command: yes(
                offset=str(len(self.messages[queue_of(command)]))
            ),
            RequestCode.PULL_MESSAGE: self._pull,
            RequestCode.QUERY_MESSAGE: self._query,
            RequestCode.VIEW_MESSAGE_BY_ID: self._view,
        }.get(command.code)
        return super()._broker(address, command) if handler is None else handler(command)

    def _store(self, name: str, command: Command) -> Command:
        if self.fail_first > 0:
            self.fail_first -= 1
            return no(ResponseCode.SERVICE_NOT_AVAILABLE, "becoming master")
        self.topics.setdefault(str(command.ext["b"]), 4)
        return super()._store(name, command)

    def _create(self, command: Command) -> Command:
        self.topics[str(command.ext["topic"])] = int(command.ext["writeQueueNums"])
        return yes()

    def _config(self, command: Command) -> Command:
        topic = str(command.ext["topic"])
        config = TopicConfig(topic, self.topics[topic], self.topics[topic])
        return yes(encode_topic_config(config, command.serialize))

    def _stats(self, command: Command) -> Command:
        topic = str(command.ext["topic"])
        table = TopicStatsTable(
            offset_table={
                queue: TopicOffset(0, len(found), 1_000)
                for queue, found in self.messages.items()
                if queue.topic == topic
            }
        )
        return yes(encode_body(table, command.serialize))

    def _runtime(self, command: Command) -> Command:
        table = {
            "brokerVersionDesc": "V5_3_4",
            "putTps": "12.5 3.0 1.0",
            "msgPutTotalTodayNow": "7",
        }
        return yes(encode_kv_table(table, command.serialize))

    def _offset(self, command: Command) -> Command:
        ext = command.ext
        key = (str(ext["consumerGroup"]), str(ext["topic"]), int(ext["queueId"]))
        if key not in self.committed:
            return no(ResponseCode.QUERY_NOT_FOUND)
        return yes(offset=str(self.committed[key]))

    def _commit(self, command: Command) -> Command:
        ext = command.ext
        key = (str(ext["consumerGroup"]), str(ext["topic"]), int(ext["queueId"]))
        self.committed[key] = int(ext["commitOffset"])
        return yes()

    def _pull(self, command: Command) -> Command:
        stored = self.messages[queue_of(command)]
        begin, count = int(command.ext["queueOffset"]), int(command.ext["maxMsgNums"])
        found = stored[begin : begin + count]
        response = yes(
            b"".join(map(record_of, found)),
            suggestWhichBrokerId="0",
            nextBeginOffset=str(begin + len(found)),
            minOffset="0",
            maxOffset=str(len(stored)),
        )
        if not found:
            response.code = ResponseCode.PULL_NOT_FOUND
        return response

    def _query(self, command: Command) -> Command:
        key = str(command.ext["key"])
        found = [
            message
            for queue, messages in self.messages.items()
            for message in messages
            if queue.topic == command.ext["topic"] and key in {*message.keys, message.uniq_key}
        ]
        if not found:
            return no(ResponseCode.QUERY_NOT_FOUND)
        return yes(b"".join(map(record_of, found)))

    def _view(self, command: Command) -> Command:
        offset = int(command.ext["offset"])
        for messages in self.messages.values():
            for message in messages:
                if message.physical_offset == offset:
                    return yes(record_of(message))
        return no(ResponseCode.SYSTEM_ERROR, f"no message at {offset}")


def queue_of(command: Command) -> MessageQueue:
    return MessageQueue(str(command.ext["topic"]), "broker-a", int(command.ext["queueId"]))


def record_of(message: MessageExt) -> bytes:
    born, stored = encode_host(message.born_host), encode_host(message.store_host)
    return encode_record(message, born, stored, format_properties(message.properties))
