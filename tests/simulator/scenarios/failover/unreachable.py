"""Puts firewalls, DNS outages and overload before a pair, and checks who serves then (T2 to T4).

cuts.py holds each cut of the network for good. These plays have what a cut lacks: clients that are
blocked too, evidence that misleads, and faults that come or go at a chosen moment.

Most plays keep sending, because a waiting send makes a master degrade. That would rule a failover
out, so a blocked master must hold back. `MASTER` and `SLAVE` are the hosts by their first roles.
"""

from typing import Final

import trio

from broker_trio.broker.failover.rules import BARRED_S, RESTART_S
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.pair import Cause
from broker_trio.sim.network import BACKLOG, Blocking
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.pair import BROKERS
from tests.simulator.scenarios.failover import faults
from tests.simulator.scenarios.failover.faults import goes_on, no_send_fails
from tests.simulator.scenarios.failover.run import (
    MASTER,
    NAMESERVERS,
    SLAVE,
    Play,
    Unattended,
    perform,
)
from tests.simulator.scenarios.failover.walks import walk

REPLACED_S: Final = 15.0
WATCHED_S: Final = 12.0  # a wrong failover would have come by then
PAUSE_S: Final = RESTART_S + 5.0
SERVERS: Final = (SLAVE, *NAMESERVERS)
BLOCKINGS: Final[tuple[Blocking, ...]] = ("drop", "drop new", "reject")


async def pair_auto_unreachable(world: World, *, plant: Plant = sound) -> PassedRun:
    """Firewalls, DNS outages and a full backlog: only a master that nobody reaches is replaced."""
    return await perform(world, plant, PLAYS)


# ---- the slave takes over


async def replaced(
    run: Unattended, within_s: float = REPLACED_S, why: Cause = "master_unreachable"
) -> None:
    """Check that our client has SEND_OK from the slave in time, and the master never degraded."""
    fault_at = trio.current_time()
    run.claim(await until(lambda: run.changes, within_s), f"no failover within {within_s:g} s")
    since = trio.current_time()
    run.send()
    found = await until(lambda: run.acked(since, run.producer.name), fault_at + within_s - since)
    run.claim(found, f"the client has no SEND_OK {within_s:g} s after the fault")
    run.check_causes(MASTER)
    # The part of a broker that decides; `orders` are its actions.
    pilot = run.watch.autopilot(SLAVE)
    cause = pilot and pilot.status().actions[0].cause
    run.claim(cause == why, f"the failover is put down to {cause}", "I22")


async def ports_dropped(run: Unattended) -> None:
    """A send is appended just before, and waits for the slave. The old master then follows."""
    await _await_waiting_send(run)
    run.block(MASTER)
    await replaced(run)
    await run.wait_healthy()
    await run.stays(SLAVE)


async def _await_waiting_send(run: Unattended) -> None:
    pairing = run.pair.parts(MASTER).pairing
    assert pairing is not None
    await until(lambda: pairing.replication.acks.waiting_count, every_s=0.000_5)


async def ports_dropped_while_idle(run: Unattended) -> None:
    await run.idle()
    run.block(MASTER)
    await replaced(run)


async def ports_rejected(run: Unattended) -> None:
    await _await_waiting_send(run)
    run.block(MASTER, "reject")
    await replaced(run)


async def only_new_connections_dropped(run: Unattended) -> None:
    """Replication and running clients go on, so the master looks healthy to its slave."""
    run.block(MASTER, "drop new")
    await replaced(run)


async def only_servers_blocked(run: Unattended) -> None:
    """Clients keep sending, so that the master wants to degrade all the time."""
    run.block(MASTER, "drop", SERVERS)
    await replaced(run)


async def blocked_with_a_nameserver_down(run: Unattended) -> None:
    await run.kill(run.rng.choice(NAMESERVERS), power=True)
    run.block(MASTER, "drop", SERVERS)
    await replaced(run)


async def only_nameservers_blocked(run: Unattended) -> None:
    """The replicas can talk, so the master hands over, and no send fails."""
    run.block(MASTER, "drop", NAMESERVERS)
    with no_send_fails(run):
        await replaced(run, why="master_cut_off")


async def blocked_during_a_pause(run: Unattended) -> None:
    """The master must not degrade at the moment when a long pause ends."""
    await run.pause(PAUSE_S)
    run.block(MASTER, "drop", SERVERS)
    await trio.sleep(PAUSE_S - 1.0)
    run.claim(not run.changes, "a paused pair failed over", "I22")
    await replaced(run, 8.0)


async def blocked_soon_after_a_failover(run: Unattended) -> None:
    """A blocked master does not degrade while its slave waits out the cool-down (T7)."""
    await run.kill(MASTER)
    await run.serves(SLAVE)
    await run.up(MASTER)
    await run.wait_healthy()
    run.block(SLAVE, "drop", (MASTER, *NAMESERVERS))
    await run.serves(MASTER, BARRED_S + REPLACED_S)


# ---- the slave must not take over


async def stays_idle(run: Unattended) -> None:
    """Check that an idle master is not replaced, and then that it acknowledges a send.

    A busy master would degrade, which would prevent a wrong failover and so hide it.
    """
    await run.stays(MASTER, WATCHED_S)
    run.check_causes(SLAVE)


async def only_the_slave_blocked(run: Unattended) -> None:
    """The nameservers can still connect, so the master stays and no send fails."""
    await run.idle()
    run.block(MASTER, run.rng.choice(BLOCKINGS), [SLAVE])
    with no_send_fails(run):
        await stays_idle(run)


async def link_cut(run: Unattended) -> None:
    await run.idle()
    run.cut(MASTER, SLAVE)
    with no_send_fails(run):
        await stays_idle(run)


async def slave_and_one_nameserver_blocked(run: Unattended) -> None:
    await run.idle()
    run.block(MASTER, "drop", (SLAVE, run.rng.choice(NAMESERVERS)))
    await stays_idle(run)


async def _never_admit_nameservers(run: Unattended) -> None:
    for name in BROKERS:
        run.block(name, "drop", NAMESERVERS)
    for name in NAMESERVERS:
        await run.kill(name)
        await run.up(name)
    await trio.sleep(4.0)


async def nameservers_never_admitted(run: Unattended) -> None:
    """Nameservers that never could connect do not cause a failover when the slave is cut off."""
    await _never_admit_nameservers(run)
    await run.idle()
    run.cut(MASTER, SLAVE)
    with no_send_fails(run):
        await stays_idle(run)


async def both_replicas_blocked(run: Unattended) -> None:
    """A failover would only drive the running clients to a port that they cannot reach."""
    for name in BROKERS:
        run.block(name, "drop new")
    with no_send_fails(run):
        await run.stays(MASTER, WATCHED_S + 5.0)


async def dns_fails(run: Unattended) -> None:
    run.fault("DNS fails")
    run.network.dns = "fails"
    with no_send_fails(run):
        await run.stays(MASTER, WATCHED_S)


async def dns_hangs_and_link_cut(run: Unattended) -> None:
    """The nameservers' probes never end, which must not keep the master from degrading."""
    run.fault("DNS hangs")
    run.network.dns = "hangs"
    run.cut(MASTER, SLAVE)
    with no_send_fails(run):
        await run.stays(MASTER, WATCHED_S)


async def backlog_full(run: Unattended) -> None:
    """The master accepts no connection, as under a flood of them, so all probes are refused."""
    run.fault("backlog full", MASTER)
    listener = run.network.host(MASTER).listening(run.network.resolve(MASTER), BROKER_PORT)
    assert listener is not None
    listener.unaccepted_count = BACKLOG
    with no_send_fails(run):
        await run.stays(MASTER, WATCHED_S)
    listener.unaccepted_count = 0


async def already_degraded(run: Unattended) -> None:
    """The slave lacks acknowledged messages, so the pair waits for its master."""
    await run.kill(SLAVE)
    await goes_on(run)
    run.block(MASTER)
    await run.up(SLAVE)
    await run.refuses(WATCHED_S)


async def blocked_briefly(run: Unattended) -> None:
    """A firewall that is reloaded changes nothing."""
    for _ in range(3):
        run.block(MASTER)
        await trio.sleep(3.0)
        run.unblock(MASTER)
        await trio.sleep(2.0)
    await run.stays(MASTER)


async def blocked_slave_outwaits_a_reboot(run: Unattended) -> None:
    """After a minute even a blocked slave takes over, but it bars nobody while no client comes."""
    await _await_waiting_send(run)
    run.block(SLAVE)
    await run.kill(MASTER)
    await run.refuses(RESTART_S - 5.0)
    await trio.sleep(WATCHED_S)
    await run.up(MASTER)
    await run.serves(MASTER, REPLACED_S)


async def blocked_slave_is_named(run: Unattended) -> None:
    """The operator cannot reach the slave either, and learns of it from the nameservers."""
    run.block(SLAVE)
    await run.stays(MASTER)
    advice = verdict(await run.base.operator.poll()).instruction
    run.claim(advice.kind == "reconnect", f"the advice is {advice}", "I61")


# ---- no evidence against the slave


async def killed_where_nameservers_were_never_admitted(run: Unattended) -> None:
    """The nameservers reach neither replica, so a dead master is replaced as soon as ever."""
    await _never_admit_nameservers(run)
    await run.kill(MASTER)
    await faults.replaced(run, faults.DEAD_S)


async def master_gone_for_good(run: Unattended) -> None:
    """Clients reach the slave that the nameservers do not, and are served after a minute."""
    run.block(SLAVE, "drop", NAMESERVERS)
    await run.kill(MASTER, power=True)
    await run.refuses(RESTART_S - 5.0)
    await run.serves(SLAVE, REPLACED_S)


# ---- no probe sees the fault, so the advice must name it


async def _check_advice_on_lost_data(run: Unattended) -> None:
    await trio.sleep(WATCHED_S)
    advice = verdict(await run.base.operator.poll()).instruction
    is_named = "drops data" in advice.text and "MTU" in advice.text
    command = f"broker-trio promote {run.base.operator.label(SLAVE)} --one-copy"
    run.claim(is_named and command in advice.text, f"the advice is {advice}", "I61")
    run.watch.has_operator = True
    await run.base.operator.promote(SLAVE)
    await run.serves(SLAVE)


async def data_dropped(run: Unattended) -> None:
    """Handshakes with the master succeed, and nothing else reaches its ports."""
    await run.idle()
    run.block(MASTER, "drop data")
    await _check_advice_on_lost_data(run)


async def large_packets_lost(run: Unattended) -> None:
    """The master's heartbeats are small enough to arrive, and its statuses are not."""
    await run.idle()
    run.fault("large packets lost", MASTER)
    run.network.lose_large_packets(MASTER, 1_400)
    await _check_advice_on_lost_data(run)


async def blocked_amid_other_faults(run: Unattended) -> None:
    """Whatever else happens, nothing acknowledged is lost, and the pair recovers."""
    sources = run.rng.choice(((), SERVERS, (SLAVE, *NAMESERVERS[:2])))
    run.block(MASTER, run.rng.choice(BLOCKINGS), sources)
    await trio.sleep(run.rng.uniform(0.0, 8.0))
    if run.rng.random() < 0.5:
        run.unblock(MASTER)
    await walk(run)


PLAYS: Final = (
    *(
        Play(script, changes_max=1)
        for script in (
            ports_dropped, ports_dropped_while_idle, ports_rejected, only_new_connections_dropped,
            only_servers_blocked, blocked_with_a_nameserver_down, blocked_during_a_pause,
        )
    ),
    Play(blocked_soon_after_a_failover, changes_max=2),
    *(
        Play(script, changes_max=0)
        for script in (
            only_the_slave_blocked, link_cut, slave_and_one_nameserver_blocked,
            nameservers_never_admitted, both_replicas_blocked, dns_fails,
            dns_hangs_and_link_cut, backlog_full, already_degraded, blocked_briefly,
        )
    ),
    Play(blocked_amid_other_faults),
    Play(blocked_slave_outwaits_a_reboot, changes_max=2),
    *(
        Play(script, changes_max=1)
        for script in (
            only_nameservers_blocked, killed_where_nameservers_were_never_admitted,
            master_gone_for_good, data_dropped, large_packets_lost,
        )
    ),
    Play(blocked_slave_is_named, changes_max=0),
)  # fmt: skip
