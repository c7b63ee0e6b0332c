"""Simulates request-reply messaging under faults: each request gets its reply or an error (I32).

Two scenarios of the simulator share the workload `_requesting`. `alone` runs it at a single
broker and `in_pair` at a master and slave with automatic failover. Both pass it `faults`, which
injects faults and returns once all is repaired; `repeat_during` keeps requesting meanwhile.

By invariant I32, a request ends within its timeout. It fails only under a fault, and never after
its reply was reported to the replier as delivered.
"""

from typing import Final

import trio

from broker_trio.client.connect import Client
from broker_trio.client.consume.queues.delivered import Delivered
from broker_trio.client.errors import ClientError
from broker_trio.sim.world import World
from tests.simulator.checkers.consumers import LIVE_S
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, SimCluster, sound
from tests.simulator.scenarios.features.run import (
    RECEIVER,
    SENDER,
    Faults,
    alone,
    client_on,
    in_pair,
    repeat_during,
)

TOPIC: Final = "questions"
TIMEOUT_S: Final = 2.0
SLACK_S: Final = 0.01


async def replies(world: World, *, plant: Plant = sound) -> PassedRun:
    """Requests and replies, at one broker under faults."""
    return await alone(world, plant, _requesting)


async def pair_replies(world: World, *, plant: Plant = sound) -> PassedRun:
    """Requests and replies, at an automatic pair under faults."""
    return await in_pair(world, plant, _requesting)


async def _requesting(cluster: SimCluster, faults: Faults) -> None:
    rng = cluster.world.rng("replies")
    confirmed_at: dict[bytes, float] = {}

    async def reply_to(request: Delivered) -> None:
        await trio.sleep(rng.uniform(0.0, 0.1))  # so that replies overtake each other
        if request.is_request and await replier.reply(request, b"re " + request.body):
            confirmed_at.setdefault(request.body, trio.current_time())

    async def ask_some(step: int, timeout_s: float = TIMEOUT_S, count: int = 2) -> None:
        """Send `count` requests at once.

        With `step` below 1 there is no fault, so none may fail.
        """
        async with trio.open_nursery() as requests:
            for number in range(count):
                body = b"%d.%d" % (step, number)
                requests.start_soon(_ask, requester, confirmed_at, body, timeout_s, step < 1)

    async with client_on(cluster, SENDER) as requester, client_on(cluster, RECEIVER) as replier:
        await replier.send(TOPIC, "makes the topic")
        requests = replier.subscribe(TOPIC, group="g", start="first", hold_s=3.0)
        async with requests, trio.open_nursery() as nursery:
            nursery.start_soon(requests.each, reply_to)
            await ask_some(0, count=4)
            await repeat_during(faults, ask_some)
            await ask_some(-1, LIVE_S, count=4)  # after the faults, with time to recover
            nursery.cancel_scope.cancel()


async def _ask(
    requester: Client,
    confirmed_at: dict[bytes, float],
    body: bytes,
    timeout_s: float,
    is_calm: bool,
) -> None:
    deadline = trio.current_time() + timeout_s
    try:
        reply = await requester.request(TOPIC, body, timeout_s=timeout_s)
    except ClientError as error:
        if confirmed_at.get(body, deadline) < trio.current_time() - SLACK_S:
            raise Violation("I32", f"the confirmed reply to {body!r} did not come") from error
        if is_calm:
            raise Violation("I32", f"{body!r} failed without a fault: {error}") from error
    else:
        if reply.body != b"re " + body:
            raise Violation("I32", f"{body!r} got the wrong reply {reply.body!r}")
    if trio.current_time() > deadline + SLACK_S:
        raise Violation("I32", f"{body!r} ended after its timeout of {timeout_s:g} s")
