"""Measures pop inside one broker, without a socket: CPU time, memory, and a start.

uv run python -m tests.bench.pop
"""

import sys
import tempfile
import time
import tracemalloc
from contextlib import asynccontextmanager

import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.pop.follower import LeaseFollower
from broker_trio.model.codes import RequestCode
from broker_trio.model.topic import TopicConfig
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.disk import RealDisk
from broker_trio.sim.scenarios.catalogue import silence
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import BatchAck, BatchAckRequest, ack_bits
from tests.unit.broker.fakes import Broker, make_leases
from tests.unit.broker.pop.rig import Popper

MESSAGES = 50_000
GROUPS = 5  # that leave all their messages unacknowledged


@asynccontextmanager
async def started(directory):
    broker = Broker(RealDisk(directory), RealClock(), BrokerConfig())
    async with trio.open_nursery() as nursery:
        await broker.start(nursery, "announcer", "pop")
        yield Popper(broker)
        nursery.cancel_scope.cancel()


async def consume(rig, group, *, ack):
    """Return µs a message."""
    began = time.process_time()
    for begin in range(0, MESSAGES, 32):
        await rig.ask_pop(consumer_group=group, invisible=3_600)
        if ack:
            bits = ack_bits(begin, range(begin, min(begin + 32, MESSAGES)))
            acks = BatchAckRequest("b", [BatchAck(group, "T", 0, begin, bits)])
            await rig.call(RequestCode.BATCH_ACK_MESSAGE, None, acks, Serialize.JSON)
        await trio.lowlevel.checkpoint()
    return (time.process_time() - began) / MESSAGES * 1e6


async def main(directory):
    say = sys.stdout.write
    async with started(directory) as rig:
        rig.parts.topics.put(TopicConfig("T", 1, 1))
        rig.put(MESSAGES, body=bytes(128))
        spent = min([await consume(rig, f"acking{n}", ack=True) for n in range(3)])
        say(f"pop and ack, 32 at a time: {spent:.1f} µs a message\n")
        for number in range(GROUPS - 1):
            await consume(rig, f"failing{number}", ack=False)
        tracemalloc.start()
        await consume(rig, "failing", ack=False)
        rig.state.journal.write()
        kept = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, "*/pop/*")])
        tracemalloc.stop()
        say(f"memory: {sum(one.size for one in kept.traces) / MESSAGES:.0f} bytes a lease\n")
        table, began = make_leases(RealClock()), time.process_time()
        await LeaseFollower(rig.broker.store, table).follow()
        spent = time.process_time() - began
        say(f"a start reads {table.count} leases in {spent:.2f} s of CPU time\n")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, silence():
        trio.run(main, directory)
