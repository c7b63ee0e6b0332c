"""Changes the hosts of a running pair by editing the servers' files, as the playbook `site` does.

These are the plays of rules 20 to 24. No server that stays is restarted, no send to the master
fails, and none has one copy. `SPARE` and `SPARE_NAMESERVER` are on a host that joins the cluster.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

import trio

from broker_trio.model.addresses import host_of
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster import server_files as files
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.history import AttemptOutcome
from tests.simulator.cluster.pair import LEARNER
from tests.simulator.scenarios.failover.run import (
    DECIDED_S,
    MASTER,
    NAMESERVERS,
    SLAVE,
    Play,
    Unattended,
    perform,
)
from tests.simulator.scenarios.failover.three import NEXT_FAILOVER_S, members_are, two_copies

REPLICAS: Final = (MASTER, SLAVE, LEARNER)
SPARE: Final = "b3"
SPARE_NAMESERVER: Final = "ns3"


async def three_lists(world: World, *, plant: Plant = sound) -> PassedRun:
    """Replicas and nameservers come and go while the others run: sends keep their two copies."""
    return await perform(world, plant, PLAYS, replicas=3)


# ---- what an operator does


async def step_to(run: Unattended, nameservers: Sequence[str]) -> None:
    """Take one step with the list of nameservers, in the order of rule 24."""
    pair = run.pair
    phases = [list(pair.broker_names), [one for one in nameservers if one in pair.nameserver_names]]
    for names in reversed(phases) if len(nameservers) % 2 else phases:
        files.write_nameservers(pair, nameservers, at=names)
        await files.wait(pair, names)


async def set_replicas(run: Unattended, replicas: Sequence[str]) -> None:
    files.write_peers(run.pair, replicas, at=replicas)
    await files.wait(run.pair, replicas)


async def retire(run: Unattended, name: str, *, power: bool = False) -> None:
    """End a server for good."""
    for sender in [one for one in run.senders if one.target == name]:
        sender.is_on = False
        run.senders.remove(sender)
    await (run.kill(name, power=True) if power else run.stop(name))
    run.watch.poll()  # It must see the end, or it would take a master for healthy ever after.
    run.pair.forget(name)


async def lose_host(run: Unattended, replica: str, nameserver: str) -> None:
    for name in (replica, nameserver):
        await retire(run, name, power=True)


# ---- checks


@contextmanager
def undisturbed(run: Unattended) -> Iterator[None]:
    """Check that no server restarts, and that the master acknowledges all with two copies."""
    pair = run.pair
    since = trio.current_time()
    sender = f"to-{pair.master_name()}"
    starts = {name: node.starts for name, node in pair.world.nodes.items() if node.alive}
    with two_copies(run):
        yield
    run.claim(run.acked(since, sender), "nothing was sent")
    for sent in pair.history.sent:
        if sent.began >= since and sent.ended and sent.producer in {sender, run.producer.name}:
            run.claim(sent.outcome is AttemptOutcome.ACKED, f"{sent}: {sent.reason}")
    for name, before in starts.items():
        run.claim(pair.node(name).starts == before, f"{name} has restarted")


async def check_registered(run: Unattended, nameservers: Sequence[str]) -> None:
    """Check that each replica is registered at exactly these nameservers."""
    pair = run.pair

    def is_so(name: str) -> bool:
        statuses = pair.parts(name).registrar.statuses
        return {host_of(one.address) for one in statuses if one.registered} == set(nameservers)

    is_done = await until(lambda: all(map(is_so, pair.broker_names)), 3 * DECIDED_S)
    run.claim(is_done, f"the replicas are not registered at {nameservers}")


# ---- plays


async def replace_dead_host(run: Unattended, *, number: int) -> None:
    """A host is lost for good and replaced. Then the master's host is lost too."""
    pair = run.pair
    await lose_host(run, REPLICAS[number], NAMESERVERS[number])
    master, slave = pair.broker_names
    await members_are(run, master, slave)
    nameservers = [*pair.nameserver_names, SPARE_NAMESERVER]
    replicas = [master, slave, SPARE]
    await trio.sleep(DECIDED_S)  # The sends that the loss has failed are over by then.
    with undisturbed(run):
        await step_to(run, nameservers[:2])
        files.start_nameserver(pair, SPARE_NAMESERVER, nameservers)
        await step_to(run, nameservers)
        files.start_replica(pair, SPARE, number + 1, replicas=replicas, nameservers=nameservers)
        await set_replicas(run, replicas)
        await run.wait_healthy()
        await check_registered(run, nameservers)
        await trio.sleep(NEXT_FAILOVER_S)
    with two_copies(run):
        await lose_host(run, master, nameservers[0])
        await members_are(run, slave, SPARE)
    await step_to(run, nameservers[1:])
    await set_replicas(run, [slave, SPARE])


async def master_host_is_replaced(run: Unattended) -> None:
    await replace_dead_host(run, number=0)


async def slave_host_is_replaced(run: Unattended) -> None:
    await replace_dead_host(run, number=1)


async def learner_host_is_replaced(run: Unattended) -> None:
    await replace_dead_host(run, number=2)


async def running_nameserver_is_replaced(run: Unattended) -> None:
    pair = run.pair
    final = [*NAMESERVERS[:2], SPARE_NAMESERVER]
    with undisturbed(run):
        files.start_nameserver(pair, SPARE_NAMESERVER, final)
        await step_to(run, [*NAMESERVERS, SPARE_NAMESERVER])
        await step_to(run, final)
        await retire(run, NAMESERVERS[2])
        await check_registered(run, final)
    with two_copies(run):
        await run.kill(NAMESERVERS[0])
        await run.kill(MASTER)
        await members_are(run, SLAVE, LEARNER)


async def three_nameservers_become_one_and_three(run: Unattended) -> None:
    pair = run.pair
    with undisturbed(run):
        for count in (2, 1):
            await step_to(run, NAMESERVERS[:count])
            await retire(run, NAMESERVERS[count])
        for name in (SPARE_NAMESERVER, "ns4"):
            nameservers = [*pair.nameserver_names, name]
            files.start_nameserver(pair, name, nameservers)
            await step_to(run, nameservers)
        await check_registered(run, pair.nameserver_names)
    with two_copies(run):
        await run.kill(NAMESERVERS[0])
        await trio.sleep(DECIDED_S)
        await run.kill(MASTER)
        await members_are(run, SLAVE, LEARNER)


async def slave_is_removed_and_another_added(run: Unattended) -> None:
    """Replicas 1 and 3 are a pair like any other, and replica 3 becomes a member again."""
    pair = run.pair
    with undisturbed(run):
        await set_replicas(run, [MASTER, LEARNER])
        run.claim(pair.list_in_sync() == [MASTER, LEARNER], "the learner has not stepped in")
        await retire(run, SLAVE)
    await run.kill(LEARNER)
    await run.stays(MASTER)
    await run.up(LEARNER)
    await members_are(run, MASTER, LEARNER, 2 * DECIDED_S)
    replicas = [MASTER, LEARNER, SPARE]
    with undisturbed(run):
        files.start_replica(pair, SPARE, 2, replicas=replicas, nameservers=NAMESERVERS)
        await set_replicas(run, replicas)
        await run.wait_healthy()
        await run.kill(LEARNER)
        await members_are(run, MASTER, SPARE)


async def master_is_removed(run: Unattended) -> None:
    """The others keep the master's address until it has handed over."""
    pair = run.pair
    with two_copies(run):
        files.write_peers(pair, [SLAVE, LEARNER], at=[SLAVE, LEARNER])
        await run.stays(MASTER)
        for name in (SLAVE, LEARNER):
            waiting = files.report(pair, name).waiting
            run.claim("is the master" in waiting, f"{name} reports {waiting!r}", "I22")
        await retire(run, MASTER)
        await files.wait(pair, [SLAVE, LEARNER])
        await members_are(run, SLAVE, LEARNER)
    await run.kill(SLAVE)
    await run.serves(LEARNER)


async def removed_learner_never_steps_in(run: Unattended) -> None:
    """It still runs, but may be stopped at any moment. Its id alone would make it a member."""
    pair = run.pair
    await run.kill(SLAVE)
    await members_are(run, MASTER, LEARNER)
    await run.up(SLAVE)
    await run.wait_healthy()
    with undisturbed(run):
        await set_replicas(run, [MASTER, LEARNER])
        await trio.sleep(1.0)
    pair.broker_names.remove(SLAVE)  # It is no longer a copy that the master ought to use.
    await run.kill(LEARNER)
    await trio.sleep(3 * DECIDED_S)
    run.claim(pair.list_in_sync() == [MASTER], "a replica is in sync", "I22")
    master = pair.replica(MASTER)
    run.claim(master and len(master.members) == 1, "the removed replica is a member", "I22")
    pair.broker_names.append(SLAVE)
    await retire(run, SLAVE)


async def dead_slave_of_idle_pair_is_replaced(run: Unattended) -> None:
    """No send has dropped it. It holds up the second step of the nameservers until it is gone."""
    pair = run.pair
    await set_replicas(run, [MASTER, LEARNER])
    await retire(run, SLAVE)
    await run.idle()
    with two_copies(run):
        await lose_host(run, LEARNER, NAMESERVERS[2])
        await step_to(run, NAMESERVERS[:2])
        nameservers = [*NAMESERVERS[:2], SPARE_NAMESERVER]
        files.start_nameserver(pair, SPARE_NAMESERVER, nameservers)
        files.write_nameservers(pair, nameservers, at=[MASTER, *NAMESERVERS[:2]])
        await trio.sleep(2 * DECIDED_S)
        waiting = files.report(pair, MASTER).waiting
        run.claim("the in-sync slave" in waiting, f"the master reports {waiting!r}", "I22")
        files.start_replica(pair, SPARE, 3, replicas=[MASTER, SPARE], nameservers=nameservers)
        await set_replicas(run, [MASTER, SPARE])
        await members_are(run, MASTER, SPARE)


_play = partial(Play, has_files=True)
PLAYS: Final = (
    _play(master_host_is_replaced, changes_max=2),
    _play(slave_host_is_replaced, changes_max=1),
    _play(learner_host_is_replaced, changes_max=1),
    _play(running_nameserver_is_replaced, changes_max=1),
    _play(three_nameservers_become_one_and_three, changes_max=1),
    _play(slave_is_removed_and_another_added, changes_max=0),
    _play(master_is_removed, changes_max=2),
    _play(removed_learner_never_steps_in, changes_max=0),
    _play(dead_slave_of_idle_pair_is_replaced, changes_max=0),
)
