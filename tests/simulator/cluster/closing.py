"""Ends a simulated run: heals all faults, restarts the brokers, reads all messages, runs checkers.

The steps, in order:

    healed ─▶ servers that are down start ─▶ proof: sends to every topic succeed
       ─▶ consumers reach the end of every queue ─▶ a pause, in which ASYNC_FLUSH flushes
       ─▶ the servers count no work in flight
       ─▶ power loss, kill or clean stop of all brokers ─▶ start ─▶ read all queues, find keys
       ─▶ stop or kill ─▶ the files open, and derived ones can be rebuilt ─▶ checkers

Scenarios without a pair call `conclude` after their last fault. The *closing proof* is a few more
sends, which show that the cluster works again. They join the run's history of sends and deliveries,
and the checkers judge them like all others.

checkers/store_files.py says which of a store's files are derived. I19 says that everything
works again within 30 s of the last fault. Topics that begin with % hold retries and dead letters.
"""

from collections.abc import Sequence
from typing import Final

import trio

from broker_trio.sim.time import until
from tests.simulator.checkers.consumers import LIVE_S
from tests.simulator.checkers.in_flight import check_nothing_in_flight
from tests.simulator.checkers.store_files import check_store_files
from tests.simulator.checkers.verdict import Checker, PassedRun, Violation, judge
from tests.simulator.cluster.cluster import SimCluster
from tests.simulator.cluster.consumer import SimConsumer
from tests.simulator.cluster.history import AttemptOutcome
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.cluster.reading import check_keys, drain, note_offsets

PROOF_COUNT: Final = 4
QUIET_S: Final = 1.0  # long enough for ASYNC_FLUSH to have flushed everything
POLL_S: Final = 0.25


async def conclude(
    cluster: SimCluster,
    consumers: Sequence[SimConsumer],
    checkers: Sequence[Checker],
    *,
    topics: tuple[str, ...],
    wait_s: float = 0.0,
) -> PassedRun:
    """End a run as the module describes. `topics` are all clients' topics. Raises `Violation`.

    `wait_s` is extra time for delayed messages to come due.
    """
    rng = cluster.world.rng("closing")
    cluster.healed()
    await cluster.start()
    await prove(cluster, topics)
    await trio.sleep(wait_s)
    await until_caught_up(cluster, consumers)
    await trio.sleep(QUIET_S)
    await note_offsets(cluster, consumers)
    for consumer in consumers:
        consumer.node.kill()
        await consumer.node.stopped()
    await check_nothing_in_flight(cluster.world.nodes.values())
    await _start_over(cluster, rng.choice(("power", "kill", "stop")))
    await drain(cluster, topics)
    await check_keys(cluster)
    await note_offsets(cluster, consumers)
    end = rng.choice(("power", "kill", "stop"))
    for name in cluster.broker_names:
        await end_of(cluster, name, end)
        await check_store_files(cluster.node(name), cluster.store, cluster.history)
    return judge(cluster.history, checkers)


async def prove(cluster: SimCluster, topics: tuple[str, ...]) -> None:
    """Check that sends to every plain topic work within 30 s of the last fault."""
    healed_at = cluster.history.healed_at
    for number, topic in enumerate(topic for topic in topics if not topic.startswith("%")):
        proof = SimProducer(cluster, f"proof{number}", topic)
        while True:
            proof.go(PROOF_COUNT)
            await proof.done()
            last = cluster.history.sent[-PROOF_COUNT:]
            if all(sent.outcome is AttemptOutcome.ACKED for sent in last):
                break
            if trio.current_time() > healed_at + LIVE_S:
                raise Violation("I19", f"30 s after the last fault: {last[-1]}: {last[-1].reason}")


async def until_caught_up(cluster: SimCluster, consumers: Sequence[SimConsumer]) -> None:
    """Wait until each consumer has read every queue to its end, for 30 s at most."""

    def caught_up() -> bool:
        stores = cluster.serving_stores()
        return bool(stores) and all(
            consumer.has_read(name, store)
            for name, store in stores.items()
            for consumer in consumers
        )

    await until(caught_up, LIVE_S, POLL_S)


async def _start_over(cluster: SimCluster, end: str) -> None:
    for name in cluster.broker_names:
        await end_of(cluster, name, end)
        await cluster.up(name)
    await trio.sleep(2 * POLL_S)  # until the brokers have registered again


async def end_of(cluster: SimCluster, name: str, end: str) -> None:
    """Stop one broker by "stop", "kill" or "power"."""
    if end == "stop":
        await cluster.stop(name)
    else:
        await cluster.end(name, power=end == "power")
