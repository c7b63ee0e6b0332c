"""Keeps what simulated runs have found in automatic failover, as scripts that need no luck."""

import pytest
import trio

from broker_trio.broker.failover.survey import Survey, Surveyed
from broker_trio.sim.simulate import simulate
from broker_trio.sim.time import until
from tests.simulator.cluster.cluster import sound
from tests.simulator.cluster.pair import TWO_CACHES
from tests.simulator.scenarios.catalogue import silence
from tests.simulator.scenarios.failover.run import (
    MASTER,
    NAMESERVERS,
    SLAVE,
    Play,
    Unattended,
    perform,
)


async def handover_waits_for_no_flusher(run: Unattended) -> None:
    """With ASYNC_FLUSH sends stood still until the slave's next flush, for up to half a second."""
    log = run.pair.parts(SLAVE).store.log
    run.senders[0].is_on = False
    while True:
        before = log.flushed_offset
        await until(lambda before=before: log.flushed_offset > before, every_s=0.01)
        if await until(lambda: log.max_offset > log.flushed_offset, 0.15, 0.01):
            break
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run.stop, MASTER)
        # A switchover takes up to 0.2 s, and the next flush is at least 0.35 s away.
        assert await until(lambda: run.pair.master_name() == SLAVE, 0.25, 0.01)


async def restore_refuses_no_send(run: Unattended) -> None:
    """The time of one copy counted as time without a slave, in the moment after a restore."""
    pairing, missing_s = run.pair.parts(MASTER).pairing, list[float]()
    assert pairing is not None
    followers = pairing.replication.followers
    await run.kill(SLAVE)
    await run.serves(MASTER)
    pairing.replica.on_change.append(
        lambda: missing_s.append(followers.missing(0, trio.current_time()))
    )
    await run.up(SLAVE)
    await run.proposal(MASTER)
    await run.wait_healthy(0.15)  # a slave that came while the master saved used to wait for 0.2 s
    assert max(missing_s) == 0


async def slave_with_late_statuses_stays_restored(run: Unattended) -> None:
    """An overloaded former master still counted as gone, and was dropped after each restore."""
    await run.kill(MASTER)
    await run.serves(SLAVE)
    autopilot = run.pair.parts(SLAVE).pairing.autopilot
    degrades = autopilot.counts["degrade", "slave_gone"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Survey, "of_replica", lambda _survey, _address, now: Surveyed(now))
        await run.up(MASTER)
        assert await until(lambda: autopilot.counts["restore", "slave_in_sync"], 30.0, 0.001)
        for _ in range(100):
            assert autopilot.describe_situation(trio.current_time()).slave_left is None
            await trio.sleep(0.002)
        await run.wait_healthy()
    assert autopilot.counts["degrade", "slave_gone"] == degrades


async def old_refusal_starts_no_failover(run: Unattended) -> None:
    """A replica refused a connection just before it became the master, and was taken for dead."""
    autopilot = run.pair.parts(SLAVE).pairing.autopilot
    await trio.sleep(1.0)
    now = trio.current_time()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Survey, "of_replica", lambda *_: Surveyed(now - 0.9, refused=True))
        assert not autopilot.describe_situation(now).peer_refuses
        patch.setattr(Survey, "of_replica", lambda *_: Surveyed(now, refused=True))
        assert autopilot.describe_situation(now).peer_refuses


async def restart_undoes_no_failover(run: Unattended) -> None:
    """A master that returned while the record of a failover was on its way took the role back."""
    await run.idle()
    await run.kill(MASTER)
    record = await run.proposal(SLAVE)
    run.cut(SLAVE, *NAMESERVERS)
    await run.up(MASTER)
    machine = run.pair.parts(MASTER).pairing.replica.machine
    await until(lambda: machine.state.proposed is not None, 0.1, 0.001)
    run.hang(MASTER)  # The slave's epoch comes into force before the master can send its own.
    for name in NAMESERVERS:
        await run.deliver(record, name)
    run.heal(SLAVE, *NAMESERVERS)
    assert await until(lambda: run.changes == 1, 1.0, 0.001)
    run.fix_disk(MASTER)
    await run.stays(SLAVE, 2.0)


async def lost_proposal_is_no_failover(run: Unattended) -> None:
    """Events, metrics and the status reported a failover's proposal that was never established."""
    await run.idle()
    run.isolate(MASTER)
    await run.proposal(SLAVE)
    run.isolate(SLAVE)
    run.heal(MASTER, *NAMESERVERS)
    await trio.sleep(2.0)
    run.heal(SLAVE, MASTER, *NAMESERVERS)
    await run.wait_healthy()
    run.check_causes(SLAVE, "master_silent")
    autopilot = run.watch.autopilot(SLAVE)
    assert (autopilot.status().actions, autopilot.counts) == ((), {})


@pytest.mark.slow
@pytest.mark.parametrize(
    "play",
    [
        Play(handover_waits_for_no_flusher, (TWO_CACHES,)),
        Play(restore_refuses_no_send),
        Play(slave_with_late_statuses_stays_restored, changes_max=1),
        Play(old_refusal_starts_no_failover),
        Play(restart_undoes_no_failover, changes_max=1),
        Play(lost_proposal_is_no_failover, changes_max=0),
    ],
    ids=lambda play: play.script.__name__,
)
def test_failover_regressions_stay_fixed(play: Play) -> None:
    """Each script says what went wrong."""
    with silence():
        simulate(0, lambda world: perform(world, sound, [play]))
