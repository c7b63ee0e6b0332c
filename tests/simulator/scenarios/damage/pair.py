"""Damages any files of a pair, but never both copies of one thing: nothing may be lost.

A run takes these steps:

each round:  stop none, one or both ─▶ damage ─▶ start ─▶ sends, reads and an outage
             ─▶ the files are right again ─▶ perhaps a new disk
the end:     both lose power ─▶ a new group reads all ─▶ switchover ─▶ another one does

This is the simulated scenario `damage_pair`. Each replica must repair a damaged file by itself,
from the other replica or from its own commit log.

The rig's steps raise `Violation` if a file stays wrong or a group misses a message.
"""

from typing import Final, final

import trio

from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.damage import (
    CHECKPOINTED_S,
    DERIVED_FILES,
    SCRUB_S,
    DamageKind,
    FileDamage,
    draw_damage,
)
from tests.simulator.scenarios.damage.hosts import DELIVERED, ENDINGS
from tests.simulator.scenarios.damage.rig import DamageRig, open_rig
from tests.simulator.scenarios.mixed.steps import GROUPS

ROUNDS: Final = 2
DAMAGES_MAX: Final = 3  # in a round
REPAIR_OPERATIONS: Final = 6  # a repair is interrupted within this number of disk operations
QUEUE_FILE_UNITS: Final = (32, 512)  # entries in one file of a consume queue


async def damage_pair(
    world: World, *, plant: Plant = sound, damages_max: int = DAMAGES_MAX
) -> PassedRun:
    """Files of either replica rot or vanish, amid failovers: all is repaired and delivered."""
    units = world.rng("queue files").choice(QUEUE_FILE_UNITS)
    async with open_rig(world, plant=plant, consume_queue_segment_units=units) as rig:
        run = PairDamageRun(rig, damages_max)
        await run.fill_log()
        for number in range(ROUNDS):
            await run.take_round(number)
        await run.check_end()
    return rig.count_results()


@final
class PairDamageRun:
    """Draws the steps of one run."""

    def __init__(self, rig: DamageRig, damages_max: int) -> None:
        self._rig = rig
        self._damages_max = damages_max
        self._rng = rig.cluster.world.rng("damage")
        self._unrepaired: dict[FileDamage, bytes] = {}  # The file's bytes after each damage.

    async def fill_log(self) -> None:
        self._rig.groups.start(GROUPS[0])
        await self._rig.send(160)
        if self._rng.random() < 0.3:
            self._rig.expire_segments()
        await self._rig.send(60)

    async def take_round(self, number: int) -> None:
        rig = self._rig
        rng = self._rng
        stopped = rng.sample(rig.hosts.names, rng.choice((0, 0, 1, 2)))
        await rig.hosts.stop(*stopped, how=rng.choice(ENDINGS))
        damages = self._damage_files()
        if rng.random() < 0.5:
            rig.hosts.evict_caches()
        if rng.random() < 0.5:
            rig.groups.start(f"early-{number}")
        # The repair is disturbed in some rounds. An "outage" takes a host down for some seconds. An
        # "interruption" crashes the damaged broker just after it has begun to change the file.
        disturbance = rng.choice(("none", "outage", "interruption"))
        if disturbance == "interruption" and damages:
            self._interrupt_repair(rng.choice(damages))
        rig.hosts.start()
        async with trio.open_nursery() as tasks:
            if disturbance == "outage":
                tasks.start_soon(self._take_host_down)
            await trio.sleep(rng.uniform(0.0, SCRUB_S))
            await rig.send(20)
        await rig.wait_for_repairs()
        for node in rig.hosts.nodes:
            node.disk.faults.clear()
        self._forget_repaired()
        host = rng.choice(rig.hosts.names)
        # A host gets an empty disk only if the other one has no damage left, so a good copy stays.
        if rng.random() < 0.3 and all(damage.host == host for damage in self._unrepaired):
            await rig.replace_disk(host)
            self._unrepaired.clear()
        await trio.sleep(CHECKPOINTED_S)
        await rig.wait_for_repairs()

    def _damage_files(self) -> list[FileDamage]:
        rig = self._rig
        rng = self._rng
        nodes = rng.sample(rig.hosts.nodes, rng.randint(1, 2))
        count = min(rng.randint(1, DAMAGES_MAX), self._damages_max)
        damages: list[FileDamage] = []
        while len(damages) < count:
            node = nodes[len(damages) % len(nodes)]
            damage = draw_damage(rng, node, node.disk.list_files())
            if damage.is_in_log and damage.kind is DamageKind.BIT:
                damage = rig.written.aim_at_record(damage)
            if any(self._take_both_copies(damage, other) for other in self._unrepaired):
                continue
            rig.hosts.damage(damage)
            damages.append(damage)
            if not damage.path.startswith(DERIVED_FILES):
                self._unrepaired[damage] = node.disk.peek_device(damage.path)
        return damages

    def _take_both_copies(self, one: FileDamage, other: FileDamage) -> bool:
        """Whether two damages together could destroy the same data on both replicas."""
        if one.host == other.host:
            return False
        if one.path.removesuffix(".bak") != other.path.removesuffix(".bak"):
            return False
        return not one.is_in_log or self._rig.written.share_record(one, other)

    def _forget_repaired(self) -> None:
        """Drop repaired damages from `_unrepaired`.

        The caller has checked the logs. Any other file counts as repaired once it has changed.
        """
        for damage, left in list(self._unrepaired.items()):
            disk = self._rig.cluster.node(damage.host).disk
            if damage.is_in_log or disk.peek_device(damage.path) != left:
                del self._unrepaired[damage]

    def _interrupt_repair(self, damage: FileDamage) -> None:
        """Plan a crash a few disk operations after the broker next changes the damaged file."""
        faults = self._rig.cluster.node(damage.host).disk.faults
        operation = self._rng.randint(1, REPAIR_OPERATIONS)
        faults.crash_after_change(damage.path, operation, power=self._rng.random() < 0.5)

    async def _take_host_down(self) -> None:
        rig = self._rig
        rng = self._rng
        await trio.sleep(rng.uniform(0.0, SCRUB_S))
        host = rng.choice((rig.master, rig.master, rig.slave))
        await rig.hosts.stop(host, how=rng.choice(("kill", "power")))
        await trio.sleep(rng.choice((1, 8)))
        rig.hosts.start()

    async def check_end(self) -> None:
        rig = self._rig
        for group in list(rig.groups.running):
            await self._check_group(group)
        # Whatever is right only in memory or in the page cache is gone after this.
        await rig.restart(*rig.hosts.names, how="power")
        await trio.sleep(SCRUB_S)
        await self._check_group("new-0")
        await rig.check_keys()
        await rig.switch_over()
        await self._check_group("new-1")
        await rig.check_keys()
        await rig.wait_for_repairs()

    async def _check_group(self, group: str) -> None:
        rig = self._rig
        await rig.check_delivery(group)
        skipped = (await rig.ask_for_balance(group)).skipped
        if any(skipped.values()) and not rig.written.expired_to:
            what = f"{group} got every message, but its balance has skipped {skipped}"
            raise rig.hosts.make_violation(DELIVERED, what)
