"""Apache's lite topics come along in each kind of move, and `mqadmin` shows them as it did there.

Apache: sends, acks ─┬─▶ our slave ─▶ migrate check ─▶ promote
                     └─▶ stopped ─▶ ours on its store
"""

import json
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.lite import lite_position
from broker_trio.wire.records.properties import format_properties
from broker_trio.wire.records.record import decode_records
from tests.interop import cache, raw
from tests.interop.clusters import BrokerSetup, ServerProcess, start_broker, start_nameserver
from tests.interop.differ import ext
from tests.interop.driver import Driver
from tests.interop.migration import OURS, PATIENCE_S, Migration
from tests.ports import take_port
from tests.waiting import wait_for

PARENT = "Chats"
GROUP = "bots"
CLIENT = "client-1"
SENT = {"done": 2, "half": 5, "new": 1}
ACKNOWLEDGED = {"done": 2, "half": 3}
SHOWN = {
    "getBrokerLiteInfo -b {broker} -d": [
        r"^{broker} +default +\d+ +3 +2 ",
        r'Topic Meta: {{"Chats":720}}',
        r'Group Meta: {{"Chats":\["bots"\]}}',
    ],
    "getParentTopicInfo -p Chats": [r"^broker-a +720 +3 +3 +\[bots\]"],
    "getLiteTopicInfo -p Chats -l half -s": [
        r"^broker-a +0 +5 +\d{{4}}-.* true +1",
        r"client-1@bots",
    ],
    "getLiteClientInfo -p Chats -g bots -c client-1 -s": [r"^broker-a +2 ", r"%LMQ%\$Chats\$half"],
    "getLiteGroupInfo -p Chats -g bots -l half": [r"^broker-a +5 +3 +2 ", r"Total Lag Count: 2"],
    "getLiteGroupInfo -p Chats -g bots -k 5": [r"Total Lag Count: 2", r"^1 +half +2 "],
    "triggerLiteDispatch -p Chats -g bots": [r"^broker-a +dispatched"],
}


@pytest.fixture(scope="module")
def migration(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Migration]:
    made = Migration(tmp_path_factory.mktemp("lite"), cache.apache())
    yield made
    made.close()


def run_mqadmin(driver: Driver, migration: Migration, broker: ServerProcess, command: str) -> str:
    words = command.format(broker=broker.address).split()
    return driver.ask(migration.cluster(broker), "mqadmin", *words)


def create(
    driver: Driver, migration: Migration, broker: ServerProcess, parent: str, group: str
) -> None:
    attributes = "+message.type=LITE,+lite.topic.expiration=720"
    for command in (
        f"updateTopic -b {{broker}} -t {parent} -r 2 -w 2 -a {attributes}",
        f"updateSubGroup -b {{broker}} -g {group} --attributes +lite.bind.topic={parent}",
    ):
        assert "success" in run_mqadmin(driver, migration, broker, command)


def send(broker: ServerProcess, name: str) -> None:
    properties = format_properties({"__LITE_TOPIC": name}).decode()
    fields = ext(a="p", b=PARENT, c="TBW102", d=2, e=0, f=0, g=1, h=0, i=properties, j=0)
    assert raw.ask(broker.address, RequestCode.SEND_MESSAGE_V2, fields, b"hello").code == 0


def subscribe(connection: raw.Connection, *names: str) -> None:
    change = {"clientId": CLIENT, "group": GROUP, "topic": PARENT, "liteTopicSet": names}
    body = json.dumps({"subscriptionSet": [{"action": "COMPLETE_ADD", **change}]}).encode()

    def is_subscribed() -> bool:
        """A new master is busy until it has read the reservations in its commit log."""
        response = connection.ask(RequestCode.LITE_SUBSCRIPTION_CTL, body=body)
        assert response.code in {0, ResponseCode.SYSTEM_BUSY}, response.remark
        return response.code == 0

    wait_for(is_subscribed, "a master that serves subscriptions", 30)


def consume(connection: raw.Connection, count: int) -> list[tuple[str, int]]:
    """Pop and acknowledge `count` messages, one by one; returns their names and lite offsets."""
    consumed: list[tuple[str, int]] = []

    def consume_one() -> bool:
        now_ms = int(time.time() * 1_000)
        fields = ext(
            clientId=CLIENT, consumerGroup=GROUP, topic=PARENT, maxMsgNum=1, invisibleTime=60_000,
            pollTime=500, bornTime=now_ms, attemptId=now_ms,
        )  # fmt: skip
        popped = connection.ask(RequestCode.POP_LITE_MESSAGE, fields)
        assert popped.code in {0, ResponseCode.POLLING_TIMEOUT}, popped.remark
        for message in decode_records(popped.body):
            name, offset = lite_position(message)
            handle = f"0 {popped.ext['popTime']} 60000 999 0 broker-a 0 {offset}"
            ack = ext(
                consumerGroup=GROUP, topic=PARENT, queueId=0, extraInfo=handle, offset=offset,
                liteTopic=name,
            )  # fmt: skip
            assert connection.ask(RequestCode.ACK_MESSAGE, ack).code == 0
            consumed.append((name, offset))
        return len(consumed) >= count

    wait_for(consume_one, lambda: f"{count} messages, not {consumed}", PATIENCE_S)
    return consumed


@pytest.fixture(scope="module")
def apache(migration: Migration, driver: Driver) -> ServerProcess:
    broker = migration.broker("apache", "apache", "enableLmq=true", "enableMultiDispatch=true")
    create(driver, migration, broker, PARENT, GROUP)
    for name, count in SENT.items():
        for _ in range(count):
            send(broker, name)
    raw.wait_until_dispatched(broker.address)
    with raw.connected(broker.address) as connection:
        for name, count in ACKNOWLEDGED.items():
            subscribe(connection, name)
            assert consume(connection, count) == [(name, offset) for offset in range(count)]
    commit = ext(consumerGroup="TOOLS_CONSUMER", topic=PARENT, queueId=0, commitOffset=4)
    assert raw.ask(broker.address, RequestCode.UPDATE_CONSUMER_OFFSET, commit).code == 0
    return broker


def check_mqadmin(driver: Driver, migration: Migration, broker: ServerProcess) -> None:
    with raw.connected(broker.address) as connection:
        subscribe(connection, *ACKNOWLEDGED)
        for command, patterns in SHOWN.items():
            output = run_mqadmin(driver, migration, broker, command)
            for pattern in patterns:
                expected = pattern.format(broker=re.escape(broker.address))
                assert re.search(expected, output, re.MULTILINE), (command, expected, output)


def check_consumers_go_on(broker: ServerProcess) -> None:
    """No acknowledged message comes again, no other one is missing, and offsets continue."""
    query = ext(consumerGroup="TOOLS_CONSUMER", topic=PARENT, queueId=0)
    assert raw.ask(broker.address, RequestCode.QUERY_CONSUMER_OFFSET, query).ext["offset"] == "4"
    with raw.connected(broker.address) as connection:
        subscribe(connection, *SENT)
        assert sorted(consume(connection, 3)) == [("half", 3), ("half", 4), ("new", 0)]
        send(broker, "done")
        assert consume(connection, 1) == [("done", 2)]


@pytest.fixture(scope="module")
def promoted(migration: Migration, driver: Driver, apache: ServerProcess) -> ServerProcess:
    check_mqadmin(driver, migration, apache)  # which shows that the expectations are right
    ours = migration.broker("ours", "ours", follow=apache.address)
    migration.wait_caught_up()
    code, output = migration.command("migrate", "check", "broker-a/1", "--accept-settings")
    assert (code, output["comparison"]["differences"]) == (0, []), output
    apache.stop()
    code, output = migration.command("promote", "broker-a/1", "--yes", "--accept-settings")
    assert (code, output["verdict"]) == (0, "done"), output
    return ours


def test_lite_topics_come_along_by_following_and_mqadmin_shows_and_creates_them(
    migration: Migration, driver: Driver, promoted: ServerProcess
) -> None:
    check_mqadmin(driver, migration, promoted)
    promoted.restart(kill=True)
    check_consumers_go_on(promoted)
    create(driver, migration, promoted, "Jobs", "workers")
    output = run_mqadmin(driver, migration, promoted, "getParentTopicInfo -p Jobs")
    assert re.search(r"^broker-a +720 +0 +3 +\[workers\]", output, re.MULTILINE), output


@pytest.mark.usefixtures("promoted")
def test_lite_topics_and_their_offsets_come_along_with_the_store(
    migration: Migration, tmp_path: Path
) -> None:
    store = migration.directory / "apache" / "store"
    assert (store / "config" / "lmqConsumerOffset.json").exists()
    with ExitStack() as stack:
        nameserver = start_nameserver("ours", tmp_path / "nameserver")
        stack.callback(nameserver.stop, kill=True)
        setup = BrokerSetup(take_port(), store, OURS)
        ours = start_broker("ours", tmp_path / "broker", nameserver.address, setup=setup)
        stack.callback(ours.stop, kill=True)
        check_consumers_go_on(ours)
