"""Release 0.8.0 opens a store with lite topics, and this release goes on after it has written."""

import json
from pathlib import Path

from broker_trio import __version__
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.lite import lite_position
from broker_trio.wire.records.record import decode_records
from tests.interop import raw
from tests.interop.command_runs import run
from tests.releases import running
from tests.unit.broker.fakes import send_fields
from tests.waiting import wait_for

LITE = ("--queues", "1", "--attributes", "+message.type=LITE")


def send(broker: str, name: str, body: bytes, topic: str = "chats") -> None:
    fields = send_fields(b=topic, i=f"__LITE_TOPIC\x01{name}\x02")
    response = raw.ask(broker, RequestCode.SEND_MESSAGE_V2, fields, body)
    assert response.code == 0, response.remark


def pop(broker: str, count: int):
    header = {
        "clientId": "c", "consumerGroup": "bots", "topic": "chats", "maxMsgNum": count,
        "invisibleTime": 1_000, "pollTime": 5_000, "bornTime": 0,
    }  # fmt: skip
    return raw.ask(broker, RequestCode.POP_LITE_MESSAGE, header)


def subscribe(broker: str) -> None:
    change = {
        "action": "COMPLETE_ADD", "clientId": "c", "group": "bots", "topic": "chats",
        "liteTopicSet": ["a"],
    }  # fmt: skip
    body = json.dumps({"subscriptionSet": [change]}).encode()
    assert raw.ask(broker, RequestCode.LITE_SUBSCRIPTION_CTL, body=body).code == 0


def read_parent(broker: str) -> list[bytes]:
    header = {
        "consumerGroup": "plain", "topic": "chats", "queueId": 0, "queueOffset": 0, "sysFlag": 4,
        "maxMsgNums": 32, "commitOffset": 0, "suspendTimeoutMillis": 0, "subscription": "*",
        "subVersion": 0,
    }  # fmt: skip
    response = raw.ask(broker, RequestCode.PULL_MESSAGE, header)
    return [message.body for message in decode_records(response.body)]


def read_log(data: Path) -> bytes:
    (segment,) = data.rglob("commitlog/" + "0" * 20)
    with segment.open("rb") as file:
        return file.read(1 << 20)


def test_lite_topics_outlast_a_rollback_in_which_the_parent_is_a_plain_topic(
    tmp_path: Path,
) -> None:
    data = tmp_path / "data"
    with running(__version__, data) as new:
        run(new.nameserver, "topic", "create", "chats", *LITE)
        run(new.nameserver, "topic", "create", "recreated", *LITE)
        run(new.nameserver, "group", "create", "bots", "--lite-parent", "chats")
        for body in (b"acknowledged", b"reserved", b"unread"):
            send(new.broker, "a", body)
        send(new.broker, "a", b"deleted", "recreated")
        subscribe(new.broker)
        times = pop(new.broker, 1).ext
        ack = {
            "consumerGroup": "bots", "topic": "chats", "liteTopic": "a", "queueId": 0, "offset": 0,
            "extraInfo": f"0 {times['popTime']} 1000 999 0 broker 0 0",
        }  # fmt: skip
        assert raw.ask(new.broker, RequestCode.ACK_MESSAGE, ack).code == 0
        assert [one.body for one in decode_records(pop(new.broker, 1).body)] == [b"reserved"]
        wait_for(lambda: b'["chats","a","bots",1,' in read_log(data), "the busy name's cursor")
    with running("0.8.0", data) as old:
        assert pop(old.broker, 1).code == ResponseCode.REQUEST_CODE_NOT_SUPPORTED
        send(old.broker, "a", b"only in the parent")
        expected = [b"acknowledged", b"reserved", b"unread", b"only in the parent"]
        assert expected == read_parent(old.broker)
        run(old.nameserver, "topic", "delete", "recreated", "--yes")
        run(old.nameserver, "topic", "create", "recreated", "--queues", "1")
    with running(__version__, data) as new:
        send(new.broker, "a", b"new")
        subscribe(new.broker)
        popped = decode_records(pop(new.broker, 32).body)
        found = [(lite_position(one), one.body) for one in popped]
        assert found == [(("a", 1), b"reserved"), (("a", 2), b"unread"), (("a", 3), b"new")]
        info = json.loads(raw.ask(new.broker, RequestCode.GET_BROKER_LITE_INFO).body)
        assert info["currentLmqNum"] == 1
