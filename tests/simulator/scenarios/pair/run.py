"""Runs a pair of brokers with producers, consumers and an operator, for all scenarios of pairs.

The pair runs on simulated machines. A scenario looks like this:

    async with trouble(world) as run:        a busy pair, in a mode that the seed decides
        …faults on run.pair, actions by run.operator…
    return run.verdict                       after all checkers

Producers and consumers go on whatever happens. Every few seconds a careful operator follows the
advice of `pair status`, the command that judges a pair and names the next step. A scenario that
wants an operator's mistakes sends those commands itself.

A run is judged twice. While it lasts, `pair.watch` checks the replicas' state, for example that at
most one may acknowledge alone. At the end, the checkers compare the clients' record of sends and
deliveries with what is stored. Both raise `Violation`.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, final

import trio

from broker_trio.runtime.seams import Entropy
from broker_trio.sim.world import World
from broker_trio.store.config import StoreConfig
from tests.simulator.checkers.acknowledged import RefusedIsNotStored
from tests.simulator.checkers.consumers import (
    EverythingIsDelivered,
    NeverEarly,
    OffsetsInsideQueue,
)
from tests.simulator.checkers.contents import InProducersOrder, OnlyWhatWasSent, StoredOnce
from tests.simulator.checkers.pair import (
    PairKeepsAcknowledged,
    PairOneOffsetOneMessage,
    Promised,
)
from tests.simulator.checkers.verdict import Checker, PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.consumer import SimConsumer
from tests.simulator.cluster.pair import MODES, Mode, Pair, mode_of
from tests.simulator.cluster.pair_closing import conclude_pair
from tests.simulator.cluster.pair_operator import Operator
from tests.simulator.cluster.producer import SimProducer

TOPIC: Final = "t"
ENDLESS: Final = 1_000_000
DELAY_S: Final = 2.0  # of level 1, and a second
POLL_INTERVAL_S: Final = 3.0  # interval at which the operator polls


@final
class PairRun:
    """A pair with its clients and operator."""

    def __init__(
        self,
        world: World,
        mode: Mode,
        plant: Plant,
        store: StoreConfig | None,
        *,
        light: bool = False,
        replicas: int = 2,
    ) -> None:
        self.world = world
        self.rng = world.rng("faults")
        self.mode = mode
        self.pair = Pair(world, mode, plant=plant, store=store, replicas=replicas)
        self.operator = Operator(self.pair, may_force=True)
        self.delays = True  # check that no delayed message is early; off where clocks step
        self.producers = [
            SimProducer(self.pair, "p0", TOPIC, pause_s=0.4, batches=(1, 1, 1, 3)),
            SimProducer(self.pair, "p1", TOPIC, pause_s=0.4, delays=(0, 0, 1)),
        ]
        if not light:
            self.producers += [
                SimProducer(self.pair, "p2", TOPIC, pause_s=0.8, burst=16),
                SimProducer(self.pair, "p3", TOPIC, pause_s=0.4, batches=(12,), body=short),
            ]
        self.consumers = [SimConsumer(self.pair, "c0", (TOPIC,))]
        self.done: PassedRun | None = None

    @property
    def verdict(self) -> PassedRun:
        """The counts of the run, once it has passed all checks."""
        assert self.done is not None, "the run was not concluded"
        return self.done

    def master(self) -> str:
        """The broker that writes now, or a random one if none does."""
        return self.pair.master_name() or self.rng.choice(self.pair.broker_names)

    async def down(self, name: str, *, power: bool) -> None:
        """Stop a broker, mostly at one of its next disk operations."""
        node = self.pair.node(name)
        if self.rng.random() < 0.7:
            operation = self.rng.randint(1, 60)
            arm = node.disk.faults.power_off_at if power else node.disk.faults.kill_at
            arm(operation)
            with trio.move_on_after(2.0):
                await node.stopped()
        node.kill(power=power)
        await node.stopped()

    async def up(self, name: str) -> None:
        """Start a broker if it is down; a planned fault may end it again meanwhile."""
        if not self.pair.node(name).running:
            await self.pair.up_again(name)

    async def on_call(self) -> None:
        """Follow the advice of `pair status` every few seconds, until cancelled."""
        while True:
            await trio.sleep(POLL_INTERVAL_S)
            await self.operator.follow()

    def checkers(self) -> list[Checker]:
        """The checkers of every run of a pair."""
        promised = Promised(self.mode, self.pair.watch)
        early = [NeverEarly(late_s=None)] if self.delays else []
        return [
            PairKeepsAcknowledged(promised),
            RefusedIsNotStored(),
            OnlyWhatWasSent(),
            StoredOnce(),
            PairOneOffsetOneMessage(promised),
            InProducersOrder(),
            OffsetsInsideQueue(),
            *early,
            EverythingIsDelivered([consumer.name for consumer in self.consumers]),
        ]

    async def conclude(self) -> None:
        """End all faults and judge the run. Raises `Violation`."""
        for producer in self.producers:
            producer.halt()
        self.pair.healed()
        for producer in self.producers:
            await producer.done()
        self.done = await conclude_pair(
            self.pair, self.operator, self.consumers, self.checkers(), topics=(TOPIC,),
            wait_s=DELAY_S,
        )  # fmt: skip


@asynccontextmanager
async def trouble(
    world: World,
    plant: Plant = sound,
    *,
    modes: tuple[Mode, ...] = MODES,
    on_call: bool = True,
    store: StoreConfig | None = None,
    shift: int = 1,
    light: bool = False,
) -> AsyncIterator[PairRun]:
    """Run a busy pair inside the block, and judge it at the end. Raises `Violation`.

    `modes`: those from which the seed picks; the pick changes every `shift` seeds.
    `plant`: called with each broker, so that a test can put a bug into it. `sound` puts none.
    `on_call`: an operator follows the advice of `pair status` during the block.
    `light`: only two producers, for scenarios that are about refused sends.
    """
    run = PairRun(world, mode_of(world, modes, shift), plant, store, light=light)
    async with busy(run, on_call=on_call):
        yield run


@asynccontextmanager
async def busy(run: PairRun, *, on_call: bool) -> AsyncIterator[None]:
    """Do what `trouble` does, for a pair that the caller has prepared."""
    run.world.log("mode", run.mode.letter)
    async with trio.open_nursery() as nursery:
        await run.pair.wait_healthy()
        nursery.start_soon(run.pair.watch.run)
        for producer in run.producers:
            producer.go(ENDLESS)
        for consumer in run.consumers:
            consumer.go()
        await trio.sleep(run.rng.uniform(0.2, 1.0))
        async with trio.open_nursery() as calls:
            if on_call:
                calls.start_soon(run.on_call)
            yield
            calls.cancel_scope.cancel()
        await run.conclude()
        nursery.cancel_scope.cancel()


def short(producer: str, number: int, entropy: Entropy) -> bytes:
    """A short body, for batches."""
    return f"{producer}#{number}:".encode() + entropy.randbytes(entropy.choice((0, 10, 40)))


def chance(rng: Entropy, probability: float) -> bool:
    """True with this probability."""
    return rng.random() < probability
