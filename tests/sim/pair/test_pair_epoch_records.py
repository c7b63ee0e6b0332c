"""Epoch records, leases, nameservers and the stream together: a pair changes hands under faults.

Whatever operators do and machines suffer: no answered message is lost, both logs end equal.
"""

import msgspec
import pytest
import trio

from broker_trio.broker.pair.acks import AckOutcome
from broker_trio.model.pair import MemberStatus
from broker_trio.model.topic import TopicConfig
from broker_trio.sim.simulate import simulate
from broker_trio.sim.world import World
from tests.seeds import drawn
from tests.sim.replication.replication_rig import Senders, assert_identical, sending, wait_for
from tests.sim.store.store_workload import SYNC, Workload
from tests.simulated import simulated
from tests.simulator.checkers.stored import check_all
from tests.simulator.cluster.cluster import SMALL
from tests.simulator.cluster.pair import BROKERS, TWO_DISKS, Pair
from tests.simulator.cluster.pair_operator import Operator

pytestmark = pytest.mark.medium


TOPICS = ("orders", "logs", "batches", "%RETRY%g")  # of `Workload`
STORE = msgspec.structs.replace(SYNC, commit_log_segment_bytes=SMALL.commit_log_segment_bytes)


class SendersToPair(Senders):
    """Sends to a simulated pair in mode D."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.pair = Pair(world, TWO_DISKS, store=STORE)
        self.operator = Operator(self.pair)

    def send(self, name: str, workload: Workload) -> None:
        if app := self.pair.running_apps().get(name):
            parts = app.parts
            if parts.pairing.replica.is_master:  # slaves drop the queues of unknown topics
                for topic in TOPICS:
                    if parts.topics.get(topic) is None:
                        parts.topics.put(TopicConfig(topic))
            self.append(workload, parts.store, parts.admission, parts.pairing.replication.acks)

    async def send_action(self, name: str, verb: str, **members: int) -> MemberStatus:
        status = await self.operator.send_action(name, verb, **members)
        assert isinstance(status, MemberStatus), status
        return status

    def is_healthy(self, master: str, slave: str) -> bool:
        one, two = self.pair.replica(master).status(), self.pair.replica(slave).status()
        return (one.state, len(one.kept.established.members), two.state) == ("owner", 2, "slave")


async def same_logs(rig: SendersToPair, master: str, slave: str) -> None:
    """In the end the master and its slave hold the same bytes and every answered message."""
    one, two = rig.pair.apps[master].parts, rig.pair.apps[slave].parts
    await wait_for(lambda: two.store.log.flushed_offset == one.store.log.max_offset, 60)
    await trio.sleep(1.5)  # a heartbeat: the last confirm offset
    await assert_identical(one.store, two.store, one.store.log.max_offset)
    await check_all(one.store, rig.journal)
    await check_all(two.store, rig.journal)


@simulated(1)
async def test_a_pair_comes_up_by_itself_and_replicates(world: World) -> None:
    """Two empty stores and three nameservers: the first record, the second, then every send OK."""
    rig = SendersToPair(world)
    await rig.pair.wait_healthy()
    async with sending(rig, "b0"):
        await trio.sleep(1.0)
    await trio.sleep(0.1)  # the slave still acknowledges the last ones
    assert rig.outcomes.outcomes[AckOutcome.OK] == len(rig.journal.sent) > 50
    assert not rig.outcomes.refused
    await same_logs(rig, "b0", "b1")


@simulated(1)
async def test_slave_without_a_master_reports_detached(world: World) -> None:
    rig = SendersToPair(world)
    await rig.pair.wait_healthy()
    rig.pair.kill("b0")
    await wait_for(lambda: rig.pair.replica("b1").status().state == "detached", 10)
    await rig.pair.up("b0")
    await wait_for(lambda: rig.is_healthy("b0", "b1"), 60)


async def promoted(world: World, power: bool) -> float:
    rig = SendersToPair(world)
    await rig.pair.wait_healthy()
    async with sending(rig, "b0"):
        await trio.sleep(0.7)
        rig.pair.kill("b0", power=power)
    began = trio.current_time()
    await rig.send_action("b1", "promote")
    await wait_for(lambda: rig.pair.replica("b1").status().state == "owner", 60)
    await rig.send_action("b1", "degrade")
    await wait_for(lambda: rig.pair.replica("b1").may_ack_with_one_copy(trio.current_time()), 60)
    took = trio.current_time() - began
    async with sending(rig, "b1", 2):
        await trio.sleep(0.5)
        await rig.pair.up("b0")
        await trio.sleep(0.5)
    await wait_for(lambda: rig.is_healthy("b1", "b0"), 60)
    await same_logs(rig, "b1", "b0")
    return took


@pytest.mark.parametrize("power", [False, True], ids=["kill", "power"])
def test_the_slave_takes_over_and_the_old_master_comes_back(power):
    """promote, one copy, the old master cut back and restored by itself; in virtual time < 1 s."""
    assert simulate(1, lambda world: promoted(world, power)).value < 1.0


@simulated(1)
async def test_a_switchover_under_load_loses_nothing(world: World) -> None:
    """Senders run on while the pair changes hands."""
    rig = SendersToPair(world)
    await rig.pair.wait_healthy()
    async with sending(rig, "b0"):
        await trio.sleep(0.5)
        paused = await rig.send_action("b0", "pause")
        await rig.send_action("b1", "handover", end=paused.log_end)
        await wait_for(lambda: rig.pair.replica("b1").status().state == "owner", 60)
    await wait_for(lambda: rig.is_healthy("b1", "b0"), 60)
    async with sending(rig, "b1", 2):
        await trio.sleep(0.3)
    await same_logs(rig, "b1", "b0")
    assert rig.outcomes.outcomes[AckOutcome.SLAVE_LATE] == 0


FAULTS = ("kill", "power", "nameserver", "cut", "heal", "promote", "degrade", "switchover", "rest")


async def storm(world: World, rounds: int, slower: int = 1) -> int:
    """Faults and careless operators; then everything is well again and must be healthy."""
    rng, rig = world.rng("storm"), SendersToPair(world)
    await rig.pair.wait_healthy()
    async with sending(rig, "b0", 1, slower), sending(rig, "b1", 2, slower):
        for _ in range(rounds):
            await fault(rig, world, rng.choice(FAULTS), rng)
            await trio.sleep(rng.choice((0.01, 0.2, 1.0, 4.0)))
    world.network.heal_all()
    await rig.pair.start()
    master, slave = await make_healthy(rig)
    async with sending(rig, master, 3):
        await trio.sleep(0.3)
    await wait_for(lambda: rig.is_healthy(master, slave), 60)
    await same_logs(rig, master, slave)
    return rig.outcomes.outcomes[AckOutcome.OK]


async def fault(rig: SendersToPair, world: World, what: str, rng) -> None:
    name = rng.choice(BROKERS)
    running = world.nodes[name].running
    match what:
        case "kill" | "power" if running:
            rig.pair.kill(name, power=what == "power")
            await trio.sleep(rng.choice((0.1, 1.0, 8.0)))
            await rig.pair.up(name)
        case "nameserver":
            node = world.nodes[rng.choice(rig.pair.nameserver_names)]
            node.kill(power=rng.random() < 0.5)
            await node.stopped()
            node.start()
        case "cut":
            world.network.cut(name, rng.choice(("b0", "b1", *rig.pair.nameserver_names)))
        case "heal":
            world.network.heal_all()
        case "promote" | "degrade" if running:
            await rig.operator.send_action(name, what)
        case "switchover" if running:
            await rig.operator.switch(name, rig.pair.other(name))


async def make_healthy(rig: SendersToPair) -> tuple[str, str]:
    """An operator follows the instruction until the slave is in sync. Gives master and slave."""
    for _ in range(20):
        await trio.sleep(15.0)
        for master, slave in (("b0", "b1"), ("b1", "b0")):
            if rig.is_healthy(master, slave):
                return master, slave
        await rig.operator.follow()
    raise AssertionError(await rig.operator.poll())


@pytest.mark.parametrize("seed", [2])
def test_fault_storms_lose_nothing_acknowledged_and_recover(seed):
    simulate(seed, lambda world: storm(world, 5))


@pytest.mark.slow
@pytest.mark.parametrize("seed", drawn(3))
def test_longer_fault_storms_lose_nothing_acknowledged_and_recover(seed):
    """The same with more faults and fewer messages, whose copying takes most of the CPU time."""
    simulate(seed, lambda world: storm(world, 25, slower=10))


@pytest.mark.slow
def test_the_storm_of_seed_109_loses_nothing():
    """It has failed before, so it keeps its full load."""
    simulate(109, lambda world: storm(world, 25))
