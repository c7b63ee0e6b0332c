"""Fills the disks of a simulated pair, and checks that the replica with room becomes the master.

A broker that is short of space deletes its oldest segments, even unread ones. So with automatic
failover, a master whose disk fills with other files must switch over to its slave first. The seed
picks one case from `PLAYS`. Most end with a new consumer group, which must still get every message.

`perform` runs the case on a pair under load, and checks for lost messages at the end. `MASTER` and
`SLAVE` are the hosts by their first roles. The checks are:

    replaced        the slave becomes the master in time
    serves, stays   the host acknowledges a send as the master; `stays` allows no change before
    goes_on         the master stays, and no send fails
    check_causes    the reasons of all actions that a replica took by itself
    claim           a condition holds; I19 is recovery in time, I22 the rules of failover

`changes_max` limits how often the master may change.
"""

import errno
from contextlib import closing
from typing import Final

import trio

from broker_trio.broker.failover.rules import BARRED_S
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.runtime.seams import Entropy
from broker_trio.sim.device import CAPACITY_BYTES
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.consumer import SimConsumer
from tests.simulator.cluster.pair import BROKERS, MODES
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.scenarios.failover.faults import goes_on, no_send_fails, replaced
from tests.simulator.scenarios.failover.run import (
    DECIDED_S,
    MASTER,
    SLAVE,
    Play,
    Unattended,
    perform,
)
from tests.simulator.scenarios.pair.run import TOPIC

STRAY_PATH: Final = "stray"
SMALL_DISK_BYTES: Final = 4 << 20  # The backlog takes a tenth of it, so deleting that helps.
BACKLOG_COUNT: Final = 60
BODY_BYTES: Final = 7_000
SWITCHED_S: Final = 1.5  # from a full disk until the slave is the master
FETCHED_S: Final = 25.0  # until a replica has copied its deleted segments back from the other


async def pair_auto_space(world: World, *, plant: Plant = sound) -> PassedRun:
    """A disk lacks space or inodes: the replica with room leads, and no message is skipped."""
    return await perform(world, plant, PLAYS)


def _make_large_body(producer: str, number: int, entropy: Entropy) -> bytes:
    return f"{producer}#{number}:".encode() + entropy.randbytes(BODY_BYTES)


async def write_backlog(run: Unattended) -> None:
    """Fill some segments, and wait until checkpoints allow their deletion."""
    producer = SimProducer(run.pair, "bulk", TOPIC, body=_make_large_body)
    producer.go(BACKLOG_COUNT)
    await producer.done()
    await trio.sleep(6.0)


def fill_disk(run: Unattended, name: str, share: float, capacity: int = SMALL_DISK_BYTES) -> None:
    """Set a disk's capacity, and fill it to this share with a file that is not the broker's.

    Above 85 % a broker deletes even unexpired segments, and above 90 % it refuses sends.
    """
    run.fault("full", name)
    disk = run.pair.node(name).disk
    disk.capacity_bytes = capacity
    with closing(disk.open(STRAY_PATH, create=True)) as file:
        file.reserve(0, int(share * capacity) - disk.used_bytes)


def free_disk(run: Unattended, name: str) -> None:
    """End each kind of shortage."""
    run.watch.disturbed()
    disk = run.pair.node(name).disk
    disk.faults.clear()
    disk.inodes_max = 0
    if disk.exists(STRAY_PATH):
        disk.unlink(STRAY_PATH)


def has_whole_log(run: Unattended, name: str) -> bool:
    """Whether consumers could read every message from this replica."""
    store = run.pair.parts(name).store
    return store.log.min_offset == 0 and not any(queue.min_offset for queue in store.queues)


async def read_backlog_and_free_disks(run: Unattended) -> None:
    """Start a new group, which must receive every message. Then free the disks."""
    master = run.base.master()
    run.claim(has_whole_log(run, master), f"the master {master} has deleted messages", "I22")
    late = SimConsumer(run.pair, "late", (TOPIC,))
    run.base.consumers.append(late)
    late.go()
    await trio.sleep(2.0)
    for name in BROKERS:
        free_disk(run, name)
    is_fetched = await until(lambda: all(has_whole_log(run, name) for name in BROKERS), FETCHED_S)
    run.claim(is_fetched, "deleted segments were not fetched again", "I19")


# ---- only the master's disk


async def stray_file(run: Unattended) -> None:
    """No send fails, even above the limit for sends. The full replica deletes only as the slave."""
    await write_backlog(run)
    with no_send_fails(run):
        fill_disk(run, MASTER, run.rng.choice((0.88, 0.91)))
        await replaced(run, SWITCHED_S)
        await run.stays(SLAVE)
    run.check_causes(SLAVE, "master_full")
    run.claim(not has_whole_log(run, MASTER), "the full slave has made no room")
    await read_backlog_and_free_disks(run)


async def stray_file_larger_than_the_log(run: Unattended) -> None:
    """Deleting the whole log would not help, so both copies stay."""
    await write_backlog(run)
    fill_disk(run, MASTER, 0.88, capacity=CAPACITY_BYTES)
    await replaced(run, SWITCHED_S)
    await run.stays(SLAVE)
    run.claim(has_whole_log(run, MASTER), "segments were deleted in vain", "I22")
    await read_backlog_and_free_disks(run)


async def _goes_on_without_the_full_replica(run: Unattended, within_s: float = SWITCHED_S) -> None:
    await replaced(run, within_s)
    await write_backlog(run)
    await run.stays(SLAVE)
    degraded = ("slave_stalled",) if run.pair.mode.copies == 2 else ()
    run.check_causes(SLAVE, "master_full", *degraded)
    await read_backlog_and_free_disks(run)


async def no_inodes(run: Unattended) -> None:
    """Another process takes each inode that becomes free."""
    run.fault("full", MASTER)
    run.pair.node(MASTER).disk.inodes_max = 1
    await _goes_on_without_the_full_replica(run)


async def start_without_inodes(run: Unattended) -> None:
    """The master of a stopped pair starts without a free inode, and then switches over."""
    await run.idle()
    async with trio.open_nursery() as nursery:
        for name in BROKERS:
            nursery.start_soon(run.stop, name)
    run.fault("full", MASTER)
    run.pair.node(MASTER).disk.inodes_max = 1
    await run.up(MASTER)
    await run.up(SLAVE)
    await run.serves(SLAVE)
    free_disk(run, MASTER)


async def no_bytes(run: Unattended) -> None:
    """Another process takes each byte that becomes free."""
    run.fault("full", MASTER)
    disk = run.pair.node(MASTER).disk
    disk.capacity_bytes = 1
    await _goes_on_without_the_full_replica(run)
    disk.capacity_bytes = CAPACITY_BYTES


async def quota_exceeded(run: Unattended) -> None:
    """The file system reports room, so only the first refused send shows the shortage."""
    run.fault("full", MASTER)
    run.pair.node(MASTER).disk.faults.fail("reserve", number=errno.EDQUOT, times=None)
    producer = SimProducer(run.pair, "large", TOPIC, body=_make_large_body)
    producer.go(3)
    await _goes_on_without_the_full_replica(run, DECIDED_S)


# ---- no flapping


async def both_nearly_full(run: Unattended) -> None:
    """A slave that is short of space too is no better master."""
    await write_backlog(run)
    fill_disk(run, SLAVE, 0.86, capacity=CAPACITY_BYTES)
    await trio.sleep(1.0)
    fill_disk(run, MASTER, 0.885, capacity=CAPACITY_BYTES)
    await goes_on(run)
    await read_backlog_and_free_disks(run)


async def stray_file_comes_and_goes(run: Unattended) -> None:
    """The former master stays the slave when its disk has room again."""
    for _ in range(3):
        fill_disk(run, MASTER, 0.92)
        await run.serves(SLAVE, DECIDED_S)
        free_disk(run, MASTER)
        await run.stays(SLAVE, 2.0)


async def stray_file_follows_the_master(run: Unattended) -> None:
    """The second switchover waits for a minute, in which the master deletes nothing."""
    fill_disk(run, MASTER, 0.88, capacity=CAPACITY_BYTES)
    await replaced(run, SWITCHED_S)
    free_disk(run, MASTER)
    await write_backlog(run)
    await run.idle()
    fill_disk(run, SLAVE, 0.86)
    await run.stays(SLAVE, BARRED_S / 2)
    run.claim(has_whole_log(run, SLAVE), "the master did not wait for its switchover", "I22")
    await run.serves(MASTER, BARRED_S / 2)
    await read_backlog_and_free_disks(run)


async def failback_to_the_full_replica(run: Unattended) -> None:
    """An operator's switchover to a replica that has deleted messages is refused."""
    await write_backlog(run)
    fill_disk(run, MASTER, 0.88)
    await replaced(run, SWITCHED_S)
    await trio.sleep(3.0)
    plan = await run.base.operator.switchover(SLAVE)
    run.claim(plan.refused, "the switchover to the full replica was allowed", "I22")
    await read_backlog_and_free_disks(run)


async def full_replica_must_lead(run: Unattended) -> None:
    """A full replica is master while the other is down, then yields, even after a restart."""
    await write_backlog(run)
    fill_disk(run, SLAVE, 0.88)
    await trio.sleep(3.0)
    await run.stop(MASTER)
    await run.serves(SLAVE)
    await run.stop(SLAVE)
    await run.up(SLAVE)
    await run.up(MASTER)
    await run.serves(MASTER, 3 * DECIDED_S)
    await read_backlog_and_free_disks(run)


# ---- the slave cannot take over


async def slave_is_away(run: Unattended) -> None:
    """The master keeps its messages while it can, and hands over once the slave has caught up."""
    await run.stop(SLAVE)
    await write_backlog(run)
    fill_disk(run, MASTER, 0.86)
    await run.stays(MASTER, 4 * DECIDED_S)
    await run.up(SLAVE)
    await run.serves(SLAVE, 3 * DECIDED_S)
    await read_backlog_and_free_disks(run)


async def beside_a_manual_replica(run: Unattended) -> None:
    """Without automatic failover, `pair status` advises a switchover, which needs no inode."""
    await run.idle()
    await run.stop(SLAVE)
    run.pair.settings[SLAVE].clear()
    await run.up(SLAVE)
    await run.wait_healthy()
    run.fault("full", MASTER)
    run.pair.node(MASTER).disk.inodes_max = 1
    run.claim(not await until(lambda: run.changes, DECIDED_S), "a manual pair has acted", "I22")
    todo = verdict(await run.base.operator.poll()).instruction
    run.claim(todo.kind == "free" and "switchover" in todo.command, f"the advice is {todo}")
    await run.base.operator.switchover(MASTER)
    await run.serves(SLAVE)
    free_disk(run, MASTER)


PLAYS: Final = (
    Play(stray_file, MODES, changes_max=1),
    Play(stray_file_larger_than_the_log, changes_max=1),
    Play(no_inodes, MODES, changes_max=1),
    Play(no_bytes, MODES, changes_max=1),
    Play(quota_exceeded, changes_max=1),
    Play(both_nearly_full, changes_max=0),
    Play(stray_file_comes_and_goes, changes_max=1),
    Play(stray_file_follows_the_master, changes_max=2),
    Play(failback_to_the_full_replica, changes_max=1),
    Play(full_replica_must_lead, changes_max=2),
    Play(slave_is_away, changes_max=1),
    Play(beside_a_manual_replica, changes_max=1),
    Play(start_without_inodes, changes_max=1),
)
