"""What the real client writes to the trace topic, and what it does when it cannot."""

from unittest import mock

import msgspec
import trio

from broker_trio import TopicConfig
from broker_trio.client import trace_writer
from broker_trio.client.events import TracesDropped
from broker_trio.model.names import TRACE_TOPIC
from broker_trio.sim.world import World
from tests.sim.clients import TOPIC, client
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster


def written(cluster: SimCluster) -> int:
    return cluster.parts("b0").store.queues.max_offset(TRACE_TOPIC, 0)


@simulated(1)
async def test_batches_are_traced_and_traces_are_not(world: World) -> None:
    """A client that reads the trace topic would otherwise write to it for ever."""
    cluster = SimCluster(world)
    await cluster.start()
    async with client(cluster, "c", message_traces=True) as mq:
        receipts = await mq.send_batch(TOPIC, ["a", "b"])
        async with mq.subscribe([TOPIC, TRACE_TOPIC], group="g", start="first") as messages:
            with trio.move_on_after(10):
                async for batch in messages.batches():
                    async with batch:
                        pass
        for receipt in receipts:
            steps = await mq.admin.messages.trace(receipt.message_id)
            assert [step.event for step in steps] == ["sent", "received", "handled"]
    assert written(cluster) == 2


@simulated(2)
async def test_a_broker_can_switch_traces_off(world: World) -> None:
    """With `trace_on = false` neither its sends nor its deliveries are traced."""

    class Untraced(SimCluster):
        def broker_config(self, node):
            return msgspec.structs.replace(super().broker_config(node), trace_on=False)

    cluster = Untraced(world)
    await cluster.start()
    async with client(cluster, "c", message_traces=True) as mq:
        await mq.send(TOPIC, "a")
        async with mq.subscribe(TOPIC, group="g", start="first") as got, await anext(got):
            pass
    assert written(cluster) == 0


@simulated(3)
async def test_every_dropped_step_is_reported(world: World) -> None:
    """Sends succeed while the trace topic refuses, and closing does not wait for a dead broker."""
    cluster, events = SimCluster(world), []
    await cluster.start()
    async with client(cluster, "c", message_traces=True, on_event=events.append) as mq:
        await mq.send(TOPIC, "a")
        await cluster.end("b0", power=True)
        began = trio.current_time()
    assert trio.current_time() - began <= 2 * mq.options.leave_timeout_s + 0.01
    await cluster.up("b0")
    cluster.parts("b0").topics.put(TopicConfig(TRACE_TOPIC, 1, 1, perm=4))
    await trio.sleep(30)
    with mock.patch.object(trace_writer, "WAITING_BYTES_MAX", 1):
        async with client(cluster, "d", message_traces=True, on_event=events.append) as mq:
            await mq.send_batch(TOPIC, ["a", "b", "c"])
    closed, refused, full = (event for event in events if isinstance(event, TracesDropped))
    assert (closed.count, refused.count, full.count) == (1, 1, 2)
    assert "no write permission" in refused.cause
