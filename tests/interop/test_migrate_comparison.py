"""After a move from Apache, by following and by store, clients read what they read there.

    Apache, with other settings and a random history ─┬─▶ our slave ─▶ migrate check ─▶ promote
                                                      └─▶ stopped ─▶ ours on its store ─▶ compared

Both of ours get their settings from `migrate config`, and then finish Apache's pending work.
BROKER_TRIO_SEED draws another history.
"""

import json
import subprocess
import sys
import time
from contextlib import ExitStack
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.ops.migration.comparison import compare
from broker_trio.ops.migration.contents import read_source, read_target
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.records.record import decode_records
from tests.interop import cache, raw
from tests.interop.apache_history import COMMIT, STEADY, History
from tests.interop.clusters import (
    BrokerSetup,
    Cluster,
    ServerProcess,
    listens,
    start_broker,
    start_nameserver,
)
from tests.interop.differ import Side, pull
from tests.ports import take_port
from tests.seeds import drawn
from tests.waiting import wait_for

pytestmark = pytest.mark.slow
LATE_S = 120  # pending work must outlast both comparisons
PATIENCE_S = 120
ALL = 10_000  # messages of each queue
APACHE = (
    f"messageDelayLevel=1s 3s {'1h ' * 16}{LATE_S}s", "flushDiskType=SYNC_FLUSH",
    "fileReservedTime=120", "autoCreateTopicEnable=false", "maxMessageSize=262144",
    "mappedFileSizeCommitLog=1048576", "mappedFileSizeConsumeQueue=400", "maxHashSlotNum=500",
    "maxIndexNum=200", "timerMaxDelaySec=86400", "transactionTimeOut=3600000",
    "transactionCheckInterval=3600000", "transactionOpBatchInterval=100",
)  # fmt: skip


def command(*words: str) -> tuple[int, dict]:
    done = subprocess.run(
        [sys.executable, "-m", "broker_trio", *words, "--json"],
        capture_output=True, timeout=PATIENCE_S, check=False,
    )  # fmt: skip
    assert done.stdout, done.stderr.decode()
    return done.returncode, json.loads(done.stdout)


def side_of(broker: ServerProcess) -> Side:
    connection = SimpleNamespace(ask=partial(raw.ask, broker.address))
    cluster = Cluster("", "", broker.address, "broker-a")
    return Side(cluster, connection, connection, {"group": "TOOLS_CONSUMER"})


def stored(broker: ServerProcess, topic: str, queues: int = 1) -> list:
    found = []
    for queue_id in range(queues):
        offset = 0
        while (response := pull(side_of(broker), topic, offset, queueId=queue_id)).code == 0:
            found += decode_records(response.body)
            offset = response.ext["nextBeginOffset"]
    return found


def reading(read, *arguments):
    async def main():
        async with RemotingClient() as client:
            return await read(Calls(client, timeout_s=30), *arguments)

    return trio.run(main)


def start_ours(directory, conf, *options: str, **settings: str) -> ServerProcess:
    """Our broker with the converted `broker.conf`."""
    code, converted = command("migrate", "config", str(conf), *options)
    assert (code, converted["problems"]) == (0, []), converted
    directory.mkdir()
    (directory / "broker.toml").write_text(converted["config"])
    address = f"127.0.0.1:{take_port()}"
    settings |= {"LISTEN": address, "HTTP__ADDRESS": ""}
    words = [sys.executable, "-m", "broker_trio", "broker", "--config", f"{directory}/broker.toml"]
    environment = {f"BROKER_TRIO__{name}": value for name, value in settings.items()}
    return ServerProcess(words, address, directory, environment, listens).start()


def wait_until_copied(nameserver: ServerProcess) -> None:
    """The commit log does not say which queues are deleted, or which timers are done.

    The slave learns both later, the timers from Apache's next checkpoint.
    """
    comparisons = []

    def is_equal() -> bool:
        _, reported = command("migrate", "check", "broker-a/1", "-n", nameserver.address)
        comparisons.append(reported["comparison"])
        return not comparisons[-1]["differences"] and not comparisons[-1]["changing"]

    wait_for(is_equal, lambda: f"an equal slave, but {comparisons[-1]}", PATIENCE_S)


def finishes_pending_work(broker: ServerProcess, history: History) -> None:
    """Each message is there once, and none came early."""
    expected = sorted([*history.soon, *history.late, *(one["body"] for one in history.undecided)])

    def bodies() -> list[bytes]:
        return sorted(one.body for one in stored(broker, STEADY, 2))

    wait_for(lambda: set(bodies()) >= set(expected), "the pending work", LATE_S + PATIENCE_S)
    assert bodies() == expected
    for message in stored(broker, STEADY, 2):
        assert message.store_timestamp_ms / 1_000 > history.late.get(message.body, 0) - 1


@pytest.mark.parametrize("seed", drawn(1))
def test_clients_read_the_same_after_following_and_on_apaches_store(tmp_path, seed):
    with ExitStack() as stack:

        def running(server: ServerProcess) -> ServerProcess:
            stack.callback(server.stop, kill=True)
            return server

        nameserver = running(start_nameserver("ours", tmp_path / "nameserver"))
        directory, at = tmp_path / "apache", ("-n", nameserver.address)
        setup = BrokerSetup(take_port(), directory / "store", apache=APACHE)
        apache = running(
            start_broker("apache", directory, nameserver.address, cache.apache(), setup=setup)
        )
        conf = directory / "broker.conf"
        data = str(tmp_path / "slave" / "store")
        slave = running(start_ours(tmp_path / "slave", conf, "--follow", apache.address, DATA=data))

        history = History(side_of(apache), seed, LATE_S)
        history.play(150)

        def is_done() -> bool:
            counts = {topic: len(stored(apache, topic)) for topic in history.returned}
            steady = stored(apache, STEADY, 2)
            return counts == history.returned and len(steady) >= len(history.soon)

        wait_for(is_done, "the work that is due soon", PATIENCE_S)
        wait_until_copied(nameserver)
        history.leave_pending()

        code, reported = command("migrate", "check", "broker-a/1", "--messages", str(ALL), *at)
        checked, at_apache = reported["comparison"], reading(read_source, apache.address, ALL)

        apache.stop()
        promote_code, promotion = command("promote", "broker-a/1", "--yes", *at)
        assert promote_code == 0, promotion
        moved = running(start_ours(tmp_path / "moved", conf, NAMESERVERS=""))
        promoted, on_store = (
            compare(at_apache, reading(read_target, broker.address, at_apache))
            for broker in (slave, moved)
        )
        assert time.time() < min(history.late.values()), "this machine is too slow for LATE_S"
        found = (checked["differences"], promoted.differences, on_store.differences)
        assert found == ([], [], []), "\n".join(map(str, found))
        assert (code, checked["settings"], on_store.settings) == (0, [], [])
        assert checked["compared"]["message"] > 100
        pending = [at_apache.values["pending", kind] for kind in ("delay", "timer", "transaction")]
        assert pending == [len(history.undecided)] * 3

        for broker in (slave, moved):
            for half in history.undecided:
                history.decide(side_of(broker), half, COMMIT)
        for broker in (slave, moved):
            finishes_pending_work(broker, history)


def test_compacted_and_static_topics_of_apache_refuse_the_move(tmp_path):
    with ExitStack() as stack:
        nameserver = start_nameserver("ours", tmp_path / "nameserver")
        stack.callback(nameserver.stop, kill=True)
        directory = tmp_path / "apache"
        setup = BrokerSetup(take_port(), directory / "store", apache=APACHE)
        apache = start_broker("apache", directory, nameserver.address, cache.apache(), setup=setup)
        stack.callback(apache.stop, kill=True)
        at = ("-n", nameserver.address)
        code, _ = command("topic", "create", "kv", "--attributes=+cleanup.policy=COMPACTION", *at)
        assert code == 0
        create_static_topic(apache, "fixed")
        slave = start_ours(
            tmp_path / "slave",
            directory / "broker.conf",
            "--follow",
            apache.address,
            DATA=str(tmp_path / "slave" / "store"),
        )
        stack.callback(slave.stop, kill=True)
        wait_until_copied(nameserver)
        expected = ["topicQueueMapping of topic fixed", "cleanup.policy of topic kv"]
        code, checked = command("migrate", "check", "broker-a/1", *at)
        assert (code, checked["verdict"]) == (1, "weaker")
        assert expected == [one["name"] for one in checked["comparison"]["settings"]]
        assert "static" in command("topic", "describe", "fixed", *at)[1]["no_effect"][0]
        apache.stop(kill=True)
        code, promotion = command("promote", "broker-a/1", "--yes", *at)
        (failed,) = [check["fact"] for check in promotion["plan"]["guards"] if not check["ok"]]
        assert (code, [name for name in expected if name in failed]) == (3, expected)


def create_static_topic(apache: ServerProcess, topic: str) -> None:
    header = {
        "topic": topic, "defaultTopic": "TBW102", "readQueueNums": 1, "writeQueueNums": 1,
        "perm": 6, "topicFilterType": "SINGLE_TAG", "order": "false",
    }  # fmt: skip
    item = {"bname": "broker-a", "gen": 0, "queueId": 0, "logicOffset": 0, "startOffset": 0}
    mapping = {"topic": topic, "bname": "broker-a", "totalQueues": 1, "epoch": 1}
    body = json.dumps({**mapping, "hostedQueues": {0: [item]}}).encode()
    response = raw.ask(apache.address, RequestCode.UPDATE_AND_CREATE_STATIC_TOPIC, header, body)
    assert response.code == 0, response.remark
