"""What both makes' brokers expose after the same traffic, as sets of labels that can be compared.

    scene ──▶ our broker     ──▶ /metrics ──▶ {family: {labels, …}}
         └──▶ Apache's broker ──▶ /metrics ──▶ {family: {labels, …}}

Names of topics and groups are the same on both, so that whole label sets can be compared. Values
are not: sizes, times and moments differ. A counter or histogram that has counted nothing is left
out: ours are born at 0, Apache's with their first event.
"""

import json
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final

from prometheus_client.parser import text_string_to_metric_families

from broker_trio.model.codes import LanguageCode
from broker_trio.model.codes import RequestCode as Code
from tests.interop.clusters import Cluster
from tests.interop.differ import Side, batch, create_topic, ext, heartbeat, pull, send
from tests.interop.raw import connected, count_stored
from tests.waiting import let_last, wait_for

OLD_VERSION: Final = 399  # V4_9_3
HOLD: Final = 4 | 2  # a subscription inline, and wait for a message
PATIENCE_S: Final = 10.0
Labels = tuple[tuple[str, str], ...]
Exposed = dict[str, set[Labels]]


@contextmanager
def traffic(cluster: Cluster) -> Iterator[None]:
    """Everything that moves a native family here: sends of each kind, clients of each kind.

    The clients are connected for the time of the block.
    """
    with connected(cluster.broker) as broker, connected(cluster.nameserver) as nameserver:
        side = Side(cluster, broker, nameserver, {"group": "readers"})
        administrate(side)
        connect_clients(side)
        for properties in ({}, {"DELAY": "1"}, {"__SHARDINGKEY": "k"}):
            assert send(side, "orders", properties=properties).code == 0
        assert send(side, "orders", batch(3), Code.SEND_BATCH_MESSAGE).code == 0
        assert send(side, "lined-up", properties={"__SHARDINGKEY": "k"}).code == 0
        assert send(side, "%RETRY%readers").code == 0
        assert send(side, "BenchmarkTest").code == 0  # one of the brokers' own
        assert send(side, "nobody-s", c="no-template").code == 17
        assert broker.ask(9_999).code == 3
        consume(side)
        wait_for(lambda: count_stored(cluster.broker, "orders", 1) == 6, "the delayed message")
        yield


def administrate(side: Side) -> None:
    """Topics and groups, one of them refused."""
    assert create_topic(side, "orders").code == 0
    assert create_topic(side, "lined-up", attributes="+message.type=FIFO").code == 0
    assert create_topic(side, "orders", attributes="+nonsense=1").code == 1
    for group in ("readers", "CID_RMQ_SYS_readers", "idle", "pullers", "poppers"):
        body = json.dumps({"groupName": group}).encode()
        assert side.broker.ask(Code.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, body).code == 0


def connect_clients(side: Side) -> None:
    """Consumers of each kind, of this version and an old one, in two languages."""
    for group in ("readers", "CID_RMQ_SYS_readers", "idle"):
        assert heartbeat(side, group, "orders").code == 0
    for group, kind in (("pullers", "CONSUME_ACTIVELY"), ("poppers", "CONSUME_POP")):
        consumer = {
            "groupName": group, "consumeType": kind, "messageModel": "CLUSTERING",
            "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET", "unitMode": False,
            "subscriptionDataSet": [],
        }  # fmt: skip
        data = {"clientID": group, "producerDataSet": [], "consumerDataSet": [consumer]}
        body = json.dumps(data).encode()
        asked = side.broker.ask(Code.HEART_BEAT, {}, body, OLD_VERSION, LanguageCode.GO)
        assert asked.code == 0


def consume(side: Side) -> None:
    """Pulls of both groups, one that is held, an offset, and a message that is given up."""

    def are_readable() -> bool:
        return all(pull(side, topic, 0).code == 0 for topic in ("%RETRY%readers", "BenchmarkTest"))

    wait_for(are_readable, "pulls of what was sent", PATIENCE_S, pause_s=0.1)
    for group in ("readers", "CID_RMQ_SYS_readers"):
        assert pull(side, "orders", 0, consumerGroup=group).code == 0
        for topic in ("orders", "%RETRY%readers"):
            fields = ext(consumerGroup=group, topic=topic, queueId=0, commitOffset=1)
            assert side.broker.ask(Code.UPDATE_CONSUMER_OFFSET, fields).code == 0
    with connected(side.cluster.broker) as other, ThreadPoolExecutor(1) as pool:
        waiting = Side(side.cluster, other, side.nameserver, side.names)
        held = pool.submit(pull, waiting, "lined-up", 1, sysFlag=HOLD, suspendTimeoutMillis=9_000)
        let_last("the held pull", 0.5)
        body = b"given up"
        response = send(side, "lined-up", body, properties={"__SHARDINGKEY": "k"})
        assert held.result().code == 0
    back = ext(
        group="readers", offset=int(str(response.ext["msgId"])[16:], 16), delayLevel=-1,
        originTopic="lined-up", originMsgId="x", unitMode=False, maxReconsumeTimes=16,
    )  # fmt: skip
    assert side.broker.ask(Code.CONSUMER_SEND_MSG_BACK, back).code == 0


def scrape(address: str) -> Exposed:
    """The native families of a page, by the names of their samples; histograms by their own."""
    with urllib.request.urlopen(f"http://{address}/metrics") as response:
        text = response.read().decode()
    found: Exposed = {}
    for family in text_string_to_metric_families(text):
        if not family.name.startswith("rocketmq_"):
            continue
        counts = family.type in ("counter", "histogram")
        for one in family.samples:
            if one.name.endswith(("_bucket", "_sum")) or (counts and not one.value):
                continue
            name = one.name.removesuffix("_count") if family.type == "histogram" else one.name
            labels = {key: text for key, text in one.labels.items() if key != "otel_scope_name"}
            found.setdefault(name, set()).add(tuple(sorted(labels.items())))
    return found
