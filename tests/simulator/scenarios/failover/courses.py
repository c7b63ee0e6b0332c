"""Plays sequences of faults at chosen moments, each of which needs one of the failover rules.

Each sequence, or *course*, runs on a simulated pair with automatic failover, and the seed picks one
from `PLAYS`. T1, T2, … are the rules' numbers in docs/internals/failover-rules.md.

A slave takes over only if most nameservers do not hear the master. A master that has lost its slave
degrades. Either change begins with a proposal, a new epoch record that is in force only once others
have accepted it.

Courses in which a replica must be the master after a power loss run with SYNC_FLUSH only
(`TWO_DISKS`), because with ASYNC_FLUSH that replica stops counting as in sync (failover rule 9).

`perform` starts the pair under load, runs the course, repairs all, and checks that no acknowledged
message is lost. `MASTER` and `SLAVE` are the hosts by their first roles. `changes_max` limits how
often the master may change. A course uses these methods of `run`, of which the first four are its
checks:

    serves(host)    the host is or becomes the master, and acknowledges a send
    stays(host)     the master does not change for some seconds, and the host then serves
    refuses()       for some seconds nothing is acknowledged, and the master does not change
    claim(x, text)  x is true
    proposal(host)  wait until the host has saved a proposal, but not sent it
    deliver         bring such a proposal to one host only
    idle, send      stop and start the clients' sends
    isolate, hang   cut a replica off from all servers; let its disk hang
    reject, drop    refuse connections between the replicas; reset those to the nameservers
"""

from typing import Final

import trio

from broker_trio.namesrv.pairs.hearing import HeardMasters
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.pair import TWO_DISKS
from tests.simulator.scenarios.failover.run import (
    DECIDED_S,
    MASTER,
    NAMESERVERS,
    SLAVE,
    Play,
    Unattended,
    perform,
)


async def pair_auto_courses(world: World, *, plant: Plant = sound) -> PassedRun:
    """Faults at the worst moments and no operator: in mid-failover, one way, one after another."""
    return await perform(world, plant, PLAYS)


# ---- a slave takes over only from a master that most nameservers do not hear (T2 to T4)


async def back_at_once(run: Unattended) -> None:
    """The master restarts at about the moment when its slave takes over."""
    await run.kill(MASTER)
    await trio.sleep(run.rng.uniform(0.3, 1.0))


async def cut_while_nameservers_restart(run: Unattended) -> None:
    """Restarted nameservers have not heard the master yet, which must not cause a failover."""
    for name in NAMESERVERS:
        await run.kill(name)
        await trio.sleep(1.0)
        await run.up(name)
        await trio.sleep(1.0)
        if name == NAMESERVERS[1]:
            run.cut(MASTER, SLAVE)
    await run.stays(MASTER, 3.0)


async def master_gets_no_responses(run: Unattended) -> None:
    """The master's requests arrive but the responses do not, so it loses its lease and role."""
    for name in NAMESERVERS:
        run.cut(name, MASTER, one_way=True)
    run.cut(MASTER, SLAVE)
    await run.serves(SLAVE)


async def cut_from_slave(run: Unattended) -> None:
    """Only the way from the slave to the master is cut."""
    run.cut(SLAVE, MASTER, one_way=True)
    await run.stays(MASTER)


async def cut_to_slave(run: Unattended) -> None:
    """Only the way from the master to the slave is cut."""
    run.cut(MASTER, SLAVE, one_way=True)
    await run.stays(MASTER)


async def heard_by_a_minority(run: Unattended) -> None:
    """The one nameserver that the master reaches is needed for the slave's majority."""
    run.cut(MASTER, SLAVE, NAMESERVERS[1])
    await run.kill(NAMESERVERS[2])
    await run.serves(SLAVE)


async def missed_by_a_minority(run: Unattended) -> None:
    """An idle master that only the slave and one nameserver cannot reach is not replaced.

    Being idle, it does not degrade, so its slave would still qualify as the master.
    """
    await run.idle()
    run.cut(MASTER, SLAVE, run.rng.choice(NAMESERVERS))
    await run.stays(MASTER)


async def nameserver_without_opinion(run: Unattended) -> None:
    """Failover works although one nameserver never reports on the master."""
    epoch_service = run.pair.nameserver_apps[NAMESERVERS[0]].epoch_service
    epoch_service.heard = HeardMasters(trio.current_time() + 3_600)
    await run.kill(MASTER, power=True)
    await run.serves(SLAVE)


async def seems_dead(run: Unattended) -> None:
    """A firewall refuses the slave, and the master's connections to the nameservers close."""
    await run.idle()
    run.reject()
    await trio.sleep(1.5)
    run.drop(MASTER)
    await run.stays(MASTER, 2.0)


# ---- both go down: only a replica with all acknowledged messages may lead (T1, T5)


async def _both_off(run: Unattended, first_back: str) -> None:
    await run.kill(SLAVE, power=True)
    await run.kill(MASTER, power=True)
    await trio.sleep(DECIDED_S)
    await run.up(first_back)
    await run.serves(first_back)


async def slave_back_first(run: Unattended) -> None:
    """Both lose power, and the slave serves without ever seeing its master again."""
    await _both_off(run, SLAVE)


async def master_back_first(run: Unattended) -> None:
    """Both lose power, and the master serves without its slave."""
    await _both_off(run, MASTER)


async def alone_then_dead(run: Unattended) -> None:
    """The slave lacks what the master acknowledged alone, so sends wait for the master."""
    await run.kill(SLAVE, power=True)
    await run.serves(MASTER)
    await run.kill(MASTER, power=True)
    await run.up(SLAVE)
    await run.refuses()


async def alone_then_back(run: Unattended) -> None:
    """After `alone_then_dead` the master returns, and nothing is lost."""
    await alone_then_dead(run)
    await run.up(MASTER)
    await run.serves(MASTER)


async def alone_then_disk_lost(run: Unattended) -> None:
    """After `alone_then_dead` the master returns with an empty disk, so sends stay refused."""
    await alone_then_dead(run)
    run.empty_disk(MASTER)
    await run.up(MASTER)
    await run.refuses()


async def half_degraded(run: Unattended) -> None:
    """The master dies when only one nameserver has its proposal to degrade; the slave leads."""
    run.cut(MASTER, SLAVE)
    record = await run.proposal(MASTER)
    await run.kill(MASTER, power=True)
    await run.deliver(record, run.rng.choice(NAMESERVERS))
    await run.serves(SLAVE)


# ---- an interrupted proposal is sent again only while its reason holds (T6)


async def restart_in_mid_takeover(run: Unattended) -> None:
    """The slave is killed with its proposal on disk, and finishes it afterwards."""
    await run.kill(MASTER, power=True)
    await run.proposal(SLAVE)
    await trio.sleep(run.rng.choice((0.0, 0.005)))
    await run.kill(SLAVE)
    await trio.sleep(1.5)
    await run.up(SLAVE)
    await run.serves(SLAVE)


async def death_in_mid_takeover(run: Unattended) -> None:
    """The master has stepped down for a slave that then dies, and takes the pair back."""
    run.hang(MASTER)
    record = await run.proposal(SLAVE)
    await run.kill(SLAVE, power=True)
    run.fix_disk(MASTER)
    await run.deliver(record, MASTER)
    await run.serves(MASTER)


async def stale_master_returns(run: Unattended) -> None:
    """An isolated master restarts again and again, and must not oust its successor later."""
    await run.idle()
    run.isolate(MASTER)
    for _ in range(3):
        await trio.sleep(1.5)
        await run.kill(MASTER)
        await run.up(MASTER)
    await trio.sleep(3.0)
    run.heal(MASTER, SLAVE, *NAMESERVERS)
    await run.stays(SLAVE, 3.0)


async def _proposal_is_cut_off(run: Unattended, *, sends: bool) -> None:
    """Isolate the slave with an unsent proposal, let the master recover, then heal all."""
    await run.idle()
    run.isolate(MASTER)
    await run.proposal(SLAVE)
    run.isolate(SLAVE)
    run.heal(MASTER, *NAMESERVERS)
    if sends:
        run.send()
    await trio.sleep(DECIDED_S)
    run.heal(SLAVE, MASTER, *NAMESERVERS)
    await run.stays(MASTER, 3.0)


async def late_proposal(run: Unattended) -> None:
    """The slave can send its proposal only when the master works again."""
    await _proposal_is_cut_off(run, sends=False)


async def equal_counters(run: Unattended) -> None:
    """Like `late_proposal`, but the master has degraded with the same epoch counter."""
    await _proposal_is_cut_off(run, sends=True)


async def withheld_proposal(run: Unattended) -> None:
    """A reset of a healthy master's connections must not revive the slave's old proposal."""
    await run.idle()
    run.reject()
    run.hang(MASTER)
    await run.proposal(SLAVE)
    run.cut(SLAVE, *NAMESERVERS)
    run.fix_disk(MASTER)
    await trio.sleep(2.0)
    run.heal(SLAVE, *NAMESERVERS)
    await trio.sleep(2.0)
    run.drop(MASTER)
    await run.stays(MASTER, 2.0)


# ---- no failover during the cool-down after the last one, or during a pause (T7, T9)


async def _second_death(run: Unattended, in_sync_s: float) -> None:
    await run.kill(MASTER)
    await run.serves(SLAVE)
    await run.up(MASTER)
    await run.wait_healthy()
    await trio.sleep(in_sync_s)
    await run.kill(SLAVE)


async def second_death_soon(run: Unattended) -> None:
    """The new master dies before ten seconds in sync, so the next failover waits for a minute."""
    first_at = trio.current_time()
    await _second_death(run, 1.0)
    await run.idle()
    await run.refuses(first_at + 60.0 - trio.current_time())
    await run.serves(MASTER, DECIDED_S)


async def second_death_later(run: Unattended) -> None:
    """After ten seconds in sync nothing bars the next failover."""
    await _second_death(run, 11.0)
    await run.serves(MASTER, DECIDED_S)


async def poison(run: Unattended) -> None:
    """Every master crashes after a second, and the role must not flap between the replicas."""
    await run.idle()
    for _ in range(4):
        run.claim(await until(run.pair.master_name, DECIDED_S), "nobody is the master")
        name = run.pair.master_name()
        await trio.sleep(1.0)
        await run.kill(name)
        await trio.sleep(1.5)
        await run.up(name)


async def paused(run: Unattended) -> None:
    """An operator's pause of automatic failover outlasts a restart, and ends by itself."""
    await run.pause(8.0)
    await run.kill(MASTER, power=True)
    await run.kill(SLAVE)
    await run.up(SLAVE)
    await run.refuses(7.0)
    await run.serves(SLAVE, DECIDED_S)


PLAYS: Final = (
    Play(back_at_once, changes_max=2),  # the epoch records of both may cross on the wire
    Play(cut_while_nameservers_restart, changes_max=0),
    Play(master_gets_no_responses, changes_max=1),
    Play(cut_from_slave, changes_max=0),
    Play(cut_to_slave, changes_max=0),
    Play(heard_by_a_minority, changes_max=1),
    Play(missed_by_a_minority, changes_max=0),
    Play(nameserver_without_opinion, changes_max=1),
    Play(seems_dead, changes_max=0),
    Play(slave_back_first, (TWO_DISKS,), changes_max=1),
    Play(master_back_first, (TWO_DISKS,), changes_max=0),
    Play(alone_then_dead, changes_max=0),
    Play(alone_then_back, (TWO_DISKS,), changes_max=0),
    Play(alone_then_disk_lost, changes_max=0),
    Play(half_degraded, changes_max=1),
    Play(restart_in_mid_takeover, changes_max=1),
    Play(death_in_mid_takeover, changes_max=0),
    Play(stale_master_returns, changes_max=1),
    Play(late_proposal, changes_max=0),
    Play(equal_counters, changes_max=0),
    Play(withheld_proposal, changes_max=0),
    Play(second_death_soon, changes_max=2),
    Play(second_death_later, changes_max=2),
    Play(poison, changes_max=1),
    Play(paused, changes_max=1),
)
