"""Tests the list of topics from which `mqadmin consumerProgress` takes the names of groups."""

import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.names import CANARY_GROUP, is_retry
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.bodies.route import decode_topic_list
from broker_trio.wire.frames.command import Command, Serialize
from tests.simulated import simulated


@simulated(1)
async def test_apache_s_tools_find_no_group_of_the_canary(cluster):
    for group in ("billing", CANARY_GROUP, f"{CANARY_GROUP}_0123456789ab"):
        cluster.parts("b0").groups.require(group)
    await trio.sleep(1)
    command = Command(RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER, serialize=Serialize.JSON)
    async with RemotingClient(cluster.dial(cluster.world.network.boot("mqadmin"))) as tool:
        response = await tool.call("ns0:9876", command)
    topics = decode_topic_list(response.body, response.serialize).topic_list
    assert list(filter(is_retry, topics)) == ["%RETRY%billing"]
