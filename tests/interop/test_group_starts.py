"""The unmodified Java consumer of a stopped group gets the messages of added queues and brokers."""

from contextlib import ExitStack

import anyio
import pytest

from broker_trio import connect
from tests.interop.clusters import BrokerSetup, Cluster, start_broker, start_nameserver
from tests.ports import take_port

NO_YOUNG_QUEUE = {"BROKER_TRIO__PULL__YOUNG_QUEUE_BYTES": "0"}  # every group gets all of those
OLD = [f"old{number}" for number in range(4)]
NEW = [f"new{number}" for number in range(20)]


@pytest.fixture
def two_brokers(tmp_path):
    with ExitStack() as servers:
        nameserver = start_nameserver("ours", tmp_path / "nameserver")
        servers.callback(nameserver.stop)
        for name in ("broker-a", "broker-b"):
            setup = BrokerSetup(take_port(), tmp_path / name / "data", NO_YOUNG_QUEUE)
            directory = tmp_path / name
            broker = start_broker("ours", directory, nameserver.address, name=name, setup=setup)
            servers.callback(broker.stop)
        yield Cluster("two-brokers", nameserver.address, broker.address, name)


async def create_and_send(cluster, topic, queues, broker, bodies):
    async with connect(cluster.nameserver) as mq:
        changes = {"read_queue_nums": queues, "write_queue_nums": queues}
        await mq.admin.topics.create(topic, changes, broker=broker)
        for body in bodies:
            await mq.send(topic, body)


async def start_at_the_end(cluster, topic, group):
    async with connect(cluster.nameserver) as mq, mq.subscribe(topic, group=group):
        pass


def test_java_consumer_from_last_offset_skips_no_added_queue(two_brokers, driver, topic, group):
    anyio.run(create_and_send, two_brokers, topic, 1, "broker-a", OLD)
    anyio.run(start_at_the_end, two_brokers, topic, group)
    anyio.run(create_and_send, two_brokers, topic, 2, "", NEW)
    driver.ask(two_brokers, "subscribe", group, topic, group=group, last=1)
    driver.ask(two_brokers, "got", group, count=len(NEW))
    assert sorted(one["body"] for one in driver.ask(two_brokers, "stop", group)) == sorted(NEW)


async def create_group(cluster, group):
    async with connect(cluster.nameserver) as mq:
        await mq.admin.groups.create(group, {})


def test_java_consumer_gets_all_since_its_group_was_created(two_brokers, driver, topic, group):
    bodies = [f"new{number}" for number in range(100)]
    anyio.run(create_and_send, two_brokers, topic, 2, "", OLD)
    anyio.run(create_group, two_brokers, group)
    anyio.run(create_and_send, two_brokers, topic, 2, "", bodies)
    driver.ask(two_brokers, "subscribe", group, topic, group=group, last=1)
    driver.ask(two_brokers, "got", group, count=len(bodies))
    assert sorted(one["body"] for one in driver.ask(two_brokers, "stop", group)) == sorted(bodies)
