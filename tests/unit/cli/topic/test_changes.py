"""`topic change` takes attributes, and `create` waits for a local cluster that is starting."""

import pytest

from broker_trio.model.codes import RequestCode
from broker_trio.remoting.client import ByteStream
from tests.unit.cli.commands import Run
from tests.unit.cli.fake_cluster import NAMESERVER, FakeCluster
from tests.unit.cli.live import live

pytestmark = pytest.mark.medium


def test_change_sets_attributes_and_keeps_the_rest() -> None:
    with live() as cluster:
        cluster.run("topic", "create", "orders", "--queues", "3")
        cluster.run("topic", "change", "orders", "--attributes", "+message.type=FIFO")
        configs = cluster.do(lambda running: running.admin.topics.configs("orders"))
    (config,) = configs.values()
    assert (config.attributes, config.write_queue_nums) == ({"message.type": "FIFO"}, 3)


def test_create_waits_for_the_nameserver_and_then_for_the_broker() -> None:
    cluster = FakeCluster()
    refusals, polls = [1, 2], []
    respond = cluster.respond

    def register_late(address, command):
        polls.append(command.code)
        cluster.registered = polls.count(RequestCode.GET_BROKER_CLUSTER_INFO) > 2
        return respond(address, command)

    async def connect(address: str) -> ByteStream:
        if refusals:
            refusals.pop()
            raise ConnectionRefusedError(111, "Connection refused")
        return await cluster.connect(address)

    cluster.respond = register_late
    result = Run(connect, ("-n", NAMESERVER))("topic", "create", "orders", code=0)
    assert result.stderr == "waiting up to 15 s for the local cluster to start\n"
    assert cluster.topics == {"orders": 8}
