"""The real client with an SQL92 filter: in the pull API, and at a broker that cannot filter."""

from unittest import mock

import pytest

from broker_trio import BrokerRefused, MessageQueue, sql
from broker_trio.broker.consume import sql_filters
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.sim.world import World
from tests.sim.clients import TOPIC, client
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster


@simulated(1)
async def test_a_filter_selects_or_its_refusal_is_raised(world: World) -> None:
    """A subscription at a broker with SQL92 switched off would otherwise wait for ever."""
    cluster, queue = SimCluster(world), MessageQueue(TOPIC, "b0", 0)
    await cluster.start()
    async with client(cluster, "c") as mq:
        for tag in "ab":
            await mq.send(TOPIC, tag, tag=tag, queue=queue)
        wanted = sql("TAGS = 'b' -- the second\n")
        pulled = await mq.pull("g").pull(queue, 0, filter=wanted)
        assert [message.body for message in pulled.messages] == [b"b"]
        refusal = Refused(ResponseCode.SYSTEM_ERROR, "switched off")
        with (
            mock.patch.object(sql_filters, "sql_of", side_effect=refusal),
            pytest.raises(BrokerRefused, match="switched off"),
        ):
            async with mq.subscribe(TOPIC, group="g", filter=wanted):
                pass
