"""Unmodified Java clients keep their order while a broker is away, and when it restarts."""

from contextlib import ExitStack
from typing import NamedTuple

import anyio
import pytest

from broker_trio import connect
from broker_trio.client.consume.group_calls import GroupCalls
from broker_trio.model.route import MessageQueue
from tests.interop.clusters import Cluster, ServerProcess, start_broker, start_nameserver
from tests.interop.driver import ClientError
from tests.waiting import wait_for

FOUR = {"read_queue_nums": 4, "write_queue_nums": 4}


class TwoBrokers(NamedTuple):
    cluster: Cluster
    second: ServerProcess


@pytest.fixture
def two_brokers(tmp_path):
    with ExitStack() as servers:
        nameserver = start_nameserver("ours", tmp_path / "nameserver")
        servers.callback(nameserver.stop)
        brokers = []
        for name in ("broker-a", "broker-b"):
            brokers.append(start_broker("ours", tmp_path / name, nameserver.address, name=name))
            servers.callback(brokers[-1].stop)
        cluster = Cluster("two-brokers", nameserver.address, brokers[0].address, "broker-a")
        yield TwoBrokers(cluster, brokers[1])


def administer(cluster, work):
    async def run():
        async with connect(cluster.nameserver) as mq:
            return await work(mq)

    return anyio.run(run)


def test_javas_selector_raises_while_the_broker_of_its_key_is_away(two_brokers, driver, topic):
    """The producer sees the topic for the first time then. Its key is in the last of 8 queues."""
    cluster, second = two_brokers

    def is_sent():
        try:
            return driver.ask(cluster, "defaults", "selector", topic, "created")
        except ClientError:
            return False

    administer(cluster, lambda mq: mq.admin.topics.create(topic, {**FOUR, "order": True}))
    second.stop(kill=True)
    with pytest.raises(ClientError, match="broker-b"):
        driver.ask(cluster, "defaults", "selector", topic, "created")
    second.start()
    wait_for(is_sent, "the producer's next route", 60)
    queues = administer(cluster, lambda mq: mq.admin.topics.state(topic)).queues
    filled = [queue for queue, at in queues.items() if at.max_offset]
    assert filled == [MessageQueue(topic, "broker-b", 3)]


def test_javas_orderly_consumer_keeps_its_queue_over_a_restart(two_brokers, driver, topic, group):
    cluster, second = two_brokers
    queue = MessageQueue(topic, "broker-b", 0)

    def send(body):
        administer(cluster, lambda mq: mq.send(topic, body, queue=queue))

    def lock_as_rival(mq):
        return GroupCalls(mq.session.calls, group, "rival").lock(second.address, [queue])

    administer(cluster, lambda mq: mq.admin.topics.create(topic, FOUR, broker="broker-b"))
    send("created")
    driver.ask(cluster, "subscribe", group, topic, group=group, ordered="true")
    driver.ask(cluster, "got", group, count=1)
    second.restart(kill=True)
    assert administer(cluster, lock_as_rival) == frozenset()
    send("paid")
    wait_for(
        lambda: "paid" in [one["body"] for one in driver.ask(cluster, "got", group, count=1)],
        "the message that was sent after the restart",
    )
    assert driver.ask(cluster, "stop", group)[0]["body"] == "created"
