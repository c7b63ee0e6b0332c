"""Runs clients that write traces, and checks the traces against what the clients did (I33).

Clients report the steps of a message's trace to a system topic. Under simulated faults a trace may
lack only as many steps as the clients reported as dropped, and may show none that did not happen.

The simulator runs the workload `_tracing` at one broker (`alone`), or at an *automatic pair*, a
master and slave with automatic failover (`in_pair`). Both pass it `faults`, which injects faults
and returns once all is repaired; `repeat_during` keeps sending meanwhile. The cluster then has
`LIVE_S` seconds to recover.

A wrong trace raises `Violation` with I33, the invariant's number in
tests/simulator/invariants.py.
"""

from collections import Counter
from typing import Final

import trio

from broker_trio.client.consume.queues.delivered import Delivered
from broker_trio.client.errors import ClientError, NotDurable
from broker_trio.client.events import Event, TracesDropped
from broker_trio.client.options import OptionNames
from broker_trio.model.names import TRACE_TOPIC
from broker_trio.sim.world import World
from tests.simulator.checkers.consumers import LIVE_S
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, SimCluster, sound
from tests.simulator.cluster.reading import until_routed
from tests.simulator.scenarios.features.run import (
    RECEIVER,
    SENDER,
    Faults,
    alone,
    client_on,
    in_pair,
    repeat_during,
)

TOPIC: Final = "traced"

Steps = Counter[tuple[str, str]]  # by message id and event


async def traces(world: World, *, plant: Plant = sound) -> PassedRun:
    """A producer and a consumer that write traces, at one broker under faults."""
    return await alone(world, plant, _tracing)


async def pair_traces(world: World, *, plant: Plant = sound) -> PassedRun:
    """A producer and a consumer that write traces, at an automatic pair under faults."""
    return await in_pair(world, plant, _tracing)


async def _tracing(cluster: SimCluster, faults: Faults) -> None:
    done = Steps()
    possible = Steps()  # An attempt before a send's last one is traced if a broker has stored it.
    events = list[Event]()
    # Keyword arguments for both clients.
    options = OptionNames(
        message_traces=True, on_event=events.append, body_bytes_max=cluster.store.message_size_max
    )

    async def send(number: int, timeout_s: float = 2.0) -> None:
        try:
            receipt = await sender.send(TOPIC, str(number), timeout_s=timeout_s)
        except NotDurable as error:  # A broker has stored it, and no attempt was confirmed.
            (receipt,) = error.receipts
            done[receipt.message_id, "sent, unconfirmed"] += 1
        except ClientError:
            return  # A send without a receipt has no step.
        else:
            done[receipt.message_id, "sent"] += 1
        possible[receipt.message_id, "sent, unconfirmed"] = receipt.attempts - 1

    async def handle(message: Delivered) -> None:
        fails = message.attempt == 1 and int(message.body) % 4 == 0
        done[message.message_id, "received"] += 1
        done[message.message_id, "failed" if fails else "handled"] += 1
        if fails:
            message.retry(1)  # after a second

    async with (
        client_on(cluster, RECEIVER, **options) as receiver,
        client_on(cluster, SENDER, **options) as sender,
    ):
        await send(0)
        # `hold_s` is how long a pull waits at the broker for a message.
        messages = receiver.subscribe(TOPIC, group="g", start="first", hold_s=3.0)
        async with messages, trio.open_nursery() as nursery:
            nursery.start_soon(messages.each, handle)
            await repeat_during(faults, send)
            await send(-1, LIVE_S)  # one more after the faults, with time to recover
            nursery.cancel_scope.cancel()
    dropped = sum(event.count for event in events if isinstance(event, TracesDropped))
    await _check(cluster, done, possible, dropped)


async def _check(cluster: SimCluster, done: Steps, possible: Steps, dropped: int) -> None:
    """Compare the steps in the stored traces with those that the clients have `done`."""
    await until_routed(cluster, TRACE_TOPIC, LIVE_S)
    found = Steps()
    async with client_on(cluster, "reader") as reader:
        for message_id in sorted({message_id for message_id, _ in done}):
            steps = await reader.admin.messages.trace(message_id)
            found.update((message_id, step.event) for step in steps)
    if invented := found - done - possible:
        raise Violation("I33", f"traced steps that did not happen: {sorted(invented)[:3]}")
    missing = done - found
    if not found or missing.total() > dropped:
        raise Violation(
            "I33", f"{missing.total()} steps are missing, {dropped} reported: {sorted(missing)[:3]}"
        )
