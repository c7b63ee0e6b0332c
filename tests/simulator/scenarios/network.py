"""Breaks the network between clients, broker and nameservers, or kills nameservers.

The simulator runs these two scenarios on simulated machines:

    partition          clients and broker: cuts, one-way cuts, stalls, resets, slow links; the
                       broker's wall clock steps
    nameserver_loss    nameservers die or are cut off from brokers; brokers stop, die or fall silent

How long a nameserver may keep a lost broker in its routes:

    clean stop          until the broker has stopped, because it unregisters
    process killed      a second: its connection is reset
    power loss or cut   90 s to 127 s: 120 s after the last registration, which is at most 28 s old,
                        and up to 5 s until the next check for silent brokers

Both scenarios end with `conclude`, which reads all queues and checks (`always`) that each
acknowledged message is stored once and was delivered. A wrong route violates I19, recovery in time.
`SYNC` and `SMALL` are store settings with SYNC_FLUSH and ASYNC_FLUSH.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from broker_trio.runtime.seams import Entropy
from broker_trio.sim.world import World
from tests.simulator.checkers.consumers import LIVE_S
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.closing import conclude
from tests.simulator.cluster.cluster import SMALL, SYNC, Plant, SimCluster, sound
from tests.simulator.cluster.consumer import SimConsumer
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.scenarios.plain import TOPIC, always

BROKER: Final = "b0"
ENDLESS: Final = 1_000_000
ROUNDS: Final = 5
CLOCK_STEPS_MS: Final = (-3_600_000, -1_000, 5_000, 86_400_000)


async def _break_link(world: World, rng: Entropy, client: str) -> None:
    """Cause one fault between a client and the broker, and heal it."""
    network = world.network
    kind = rng.randint(0, 5)
    lasts_s = 40.0 if rng.random() < 0.05 else rng.choice((0.05, 0.5, 2.0, 5.0))
    if kind == 0:
        network.cut(client, BROKER)
    elif kind == 1:
        network.cut_one_way(client, BROKER)
    elif kind == 2:
        network.cut_one_way(BROKER, client)
    elif kind == 3:
        network.stall(client, BROKER, lasts_s)
    elif kind == 4:
        network.reset(client, BROKER)
    else:
        world.strike("delay up to 1 s", f"{client} – {BROKER}")
        network.set_delay(client, BROKER, (0.01, 1.0))
    await trio.sleep(lasts_s)
    network.heal(client, BROKER)
    network.set_delay(client, BROKER, (0.000_1, 0.001))


async def partition(world: World, *, plant: Plant = sound) -> PassedRun:
    """No broker dies, so no acknowledged message may be lost, in either flush mode."""
    rng = world.rng("faults")
    sync = rng.random() < 0.5
    cluster = SimCluster(world, store=SYNC if sync else SMALL, plant=plant)
    producers = [SimProducer(cluster, f"p{number}", TOPIC, pause_s=0.15) for number in range(2)]
    consumers = [SimConsumer(cluster, f"c{number}", (TOPIC,)) for number in range(2)]
    clients = [one.name for one in producers] + [one.name for one in consumers]
    await cluster.start()
    for producer in producers:
        producer.go(ENDLESS)
    for consumer in consumers:
        consumer.go()
    for _ in range(ROUNDS):
        await trio.sleep(rng.uniform(0, 0.5))
        if rng.random() < 0.3:
            step_ms = rng.choice(CLOCK_STEPS_MS)
            world.strike(f"clock {step_ms / 1_000:+g} s", BROKER)
            cluster.node(BROKER).clock.step(step_ms)
        async with trio.open_nursery() as nursery:
            for client in rng.sample(clients, rng.randint(1, 2)):
                nursery.start_soon(_break_link, world, rng, client)
    for producer in producers:
        producer.halt()
    cluster.healed()
    for producer in producers:
        await producer.done()
    return await conclude(cluster, consumers, always(consumers, sync=sync), topics=(TOPIC,))


AT_ONCE_S: Final = 1.0
BACK_S: Final = 20.0
"""After a failed registration a broker tries again within 10 s, for up to 6 s."""
STILL_THERE_S: Final = 90.0
GONE_S: Final = 127.0


class _Routes:
    """Checks that each nameserver has a broker in its routes as long as it should."""

    def __init__(self, cluster: SimCluster, rng: Entropy) -> None:
        self.cluster = cluster
        self.rng = rng
        self.broker = rng.choice(cluster.broker_names)
        self.nameserver = rng.choice(cluster.nameserver_names)

    def shown(self, nameserver: str, broker: str) -> bool:
        table = self.cluster.nameserver_apps[nameserver].table
        table.check_invariants()
        return broker in table.brokers

    def expect(self, shown: bool, why: str, *nameservers: str) -> None:
        """Check whether the chosen broker is in the routes of these nameservers, or of all."""
        for nameserver in nameservers or self.cluster.nameserver_names:
            if self.shown(nameserver, self.broker) != shown:
                state = "does not show" if shown else "still shows"
                raise Violation("I19", f"{nameserver} {state} {self.broker}: {why}")

    async def killed_broker(self) -> None:
        """A killed broker is gone within a second, and back within a second."""
        self.cluster.kill(self.broker)
        await trio.sleep(AT_ONCE_S)
        self.expect(False, "its process was killed a second ago")
        await self.cluster.up(self.broker)
        await trio.sleep(AT_ONCE_S)
        self.expect(True, "it serves again for a second")

    async def stopped_broker(self) -> None:
        """A stopped broker is gone at once."""
        await self.cluster.stop(self.broker)
        self.expect(False, "it was stopped")
        await self.cluster.up(self.broker)

    async def dead_machine(self) -> None:
        """A broker without power stays for the timeout, and no longer."""
        self.cluster.kill(self.broker, power=True)
        await trio.sleep(STILL_THERE_S)
        self.expect(True, f"silent for {STILL_THERE_S} s only")
        await trio.sleep(GONE_S - STILL_THERE_S)
        self.expect(False, f"silent for {GONE_S} s")
        await self.cluster.up(self.broker)
        await trio.sleep(AT_ONCE_S)
        self.expect(True, "it serves again for a second")

    async def silent_cut(self) -> None:
        """Only the nameserver that the broker is cut off from drops it, after the timeout."""
        network = self.cluster.world.network
        others = [one for one in self.cluster.nameserver_names if one != self.nameserver]
        network.cut(self.broker, self.nameserver)
        await trio.sleep(STILL_THERE_S)
        self.expect(True, f"cut off for {STILL_THERE_S} s only")
        await trio.sleep(GONE_S - STILL_THERE_S)
        self.expect(False, f"cut off for {GONE_S} s", self.nameserver)
        self.expect(True, "it was never cut off from there", *others)
        network.heal(self.broker, self.nameserver)
        await trio.sleep(BACK_S)
        self.expect(True, f"healed for {BACK_S} s")

    async def restarted_nameserver(self) -> None:
        """A restarted nameserver soon has all brokers again."""
        power = self.rng.random() < 0.5  # then the brokers' connections do not close
        self.cluster.kill(self.nameserver, power=power)
        await trio.sleep(self.rng.uniform(0, 30))
        await self.cluster.up(self.nameserver)
        back_s = LIVE_S if power else BACK_S
        await trio.sleep(back_s)
        self.expect(True, f"serves again for {back_s} s")

    async def lost_all(self) -> None:
        """While all nameservers are down, clients go on with the routes that they have."""
        names = self.cluster.nameserver_names
        for name in names:
            self.cluster.kill(name)
        await trio.sleep(self.rng.uniform(0, 30))
        for name in names:
            await self.cluster.up(name)
        await trio.sleep(BACK_S)
        self.expect(True, f"all serve again for {BACK_S} s")


async def nameserver_loss(world: World, *, plant: Plant = sound) -> PassedRun:
    """Two nameservers and two brokers, of which one is lost in three different ways."""
    rng = world.rng("faults")
    sync = world.seed % 2 == 0
    store = SYNC if sync else SMALL
    cluster = SimCluster(world, brokers=2, nameservers=2, store=store, plant=plant)
    producers = [SimProducer(cluster, "p0", TOPIC, pause_s=2.0)]
    consumers = [SimConsumer(cluster, "c0", (TOPIC,), hold_ms=20_000)]
    await cluster.start()
    producers[0].go(ENDLESS)
    consumers[0].go()
    await trio.sleep(2.0)
    kinds: list[Callable[[_Routes], Awaitable[None]]] = [
        _Routes.killed_broker,
        _Routes.stopped_broker,
        _Routes.restarted_nameserver,
        _Routes.lost_all,
    ]
    slow = rng.choice((_Routes.dead_machine, _Routes.silent_cut))  # two minutes each
    for lose in rng.sample([*rng.sample(kinds, 2), slow], 3):
        world.log("losing", lose.__name__)
        await lose(_Routes(cluster, rng))
    producers[0].halt()
    await producers[0].done()
    return await conclude(cluster, consumers, always(consumers, sync=sync), topics=(TOPIC,))
