"""T7: which failover begins the cooldown, and that a restart or another release keeps it."""

import random

import msgspec
import pytest

from broker_trio.broker.failover.memory import MEMORY_PATH, FailoverMemory
from broker_trio.broker.failover.rules import BARRED_S
from broker_trio.model.pair import FailoverStatus
from broker_trio.sim.clock import SimClock
from broker_trio.sim.disk import SimDisk
from broker_trio.store import snapshot


class RememberedBy013(msgspec.Struct):
    """The file of release 0.13.0."""

    peer_is_auto: bool = False
    is_barred: bool = False
    paused_until_ms: int = 0
    deleted_ms: int = 0


@pytest.fixture
def disk():
    return SimDisk(random.Random(0))


@pytest.mark.parametrize(
    ("has_learner", "times", "is_barred"),
    [
        (False, [0.0], True),
        (True, [0.0], False),
        (True, [0.0, BARRED_S - 1], True),
        (True, [0.0, BARRED_S], False),
    ],
)
async def test_with_a_learner_only_a_repeat_begins_the_cooldown(
    autojump_clock, disk, has_learner, times, is_barred
):
    memory = FailoverMemory(disk, SimClock())
    for now in times:
        memory.note_failover(now, has_learner=has_learner)
    assert (memory.barred_until == times[-1] + BARRED_S) == is_barred


async def test_a_failover_after_some_time_in_sync_is_no_repeat(autojump_clock, disk):
    memory = FailoverMemory(disk, SimClock())
    memory.note_failover(0.0, has_learner=True)
    memory.forget_failovers()
    memory.note_failover(11.0, has_learner=True)
    assert memory.barred_until < 11.0


async def test_a_restarted_slave_still_counts_the_failover_of_its_master(autojump_clock, disk):
    clock = SimClock()
    memory = FailoverMemory(disk, clock)
    memory.adopt_failovers(FailoverStatus(repeat_ms=50_000), clock.monotonic())
    await memory.pause(0)  # which saves
    restarted = FailoverMemory(disk, clock)
    assert restarted.barred_until < clock.monotonic()
    restarted.note_failover(clock.monotonic(), has_learner=True)
    assert restarted.barred_until > clock.monotonic()


async def test_the_file_of_0_13_opens_here_and_ours_there(autojump_clock, disk):
    clock = SimClock()
    theirs = RememberedBy013(peer_is_auto=True, is_barred=True, deleted_ms=7)
    await snapshot.save(disk, MEMORY_PATH, theirs)
    memory = FailoverMemory(disk, clock)
    memory.note_failover(clock.monotonic(), has_learner=True)
    await memory.pause(0)
    assert snapshot.load(disk, MEMORY_PATH, RememberedBy013) == theirs
