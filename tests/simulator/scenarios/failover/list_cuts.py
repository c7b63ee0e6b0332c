"""Replaces a nameserver while the network is cut, so that servers take the lists at odd times.

    healthy replicas ─▶ the cut, perhaps an outage, and the edits of the files, in any order
                     ─▶ 15 s ─▶ the promise ─▶ the repair ─▶ the replacement can be finished

The cuts are those of `three_cuts`, and the new nameserver shares that of an old one. Unless a
replica restarts, the operator does not wait between the steps. All the while, the lists of the
newest record's members must be adjacent.
"""

from collections.abc import Sequence
from typing import Final

import trio

from broker_trio.broker.pair.list_rules import are_adjacent
from broker_trio.model.addresses import host_of
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster import server_files as files
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.direct_sender import RoutedSender
from tests.simulator.cluster.pair import SYNCHRONOUS, mode_of
from tests.simulator.scenarios.failover.cut_cases import Cut, Variation, draw_case_of_three
from tests.simulator.scenarios.failover.cuts import PROMISED_S, RETRY_S, WATCH_S, judge_messages
from tests.simulator.scenarios.failover.lists import SPARE_NAMESERVER, step_to
from tests.simulator.scenarios.failover.run import NAMESERVERS, Unattended
from tests.simulator.scenarios.pair.run import TOPIC

LEARNT_S: Final = 9.0  # By then a new nameserver has the epoch records.
EDIT_S: Final = 3.0  # the longest time until the next edit of one file
FAULT_S: Final = 8.0  # the latest time for the cut, and from then for the outage


async def three_list_cuts(world: World, *, plant: Plant = sound) -> PassedRun:
    """A nameserver is replaced during a cut: nothing is lost, and nothing gets stuck."""
    run = Unattended(world, mode_of(world, SYNCHRONOUS), plant, replicas=3)
    pair = run.pair
    case = draw_case_of_three(world.seed, world.rng("cut"))
    variation = case.vary(world.rng("variation"))
    staying = run.rng.sample(NAMESERVERS, 2)
    between = run.rng.choice((staying, [*NAMESERVERS, SPARE_NAMESERVER]))
    plan = [list(NAMESERVERS), between, [*staying, SPARE_NAMESERVER]]
    world.log("case", *map(str, case.cut), variation.outage, plan)
    for keys in pair.settings.values():
        keys.update(takeover="auto")
    world.network.chunked = 0.0
    files.give_files(pair)
    await pair.wait_healthy()
    pair.watch.on_poll.append(lambda: _check_members_lists(run))
    async with (
        RemotingClient(through(world.network.host(RoutedSender.name))) as client,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(pair.watch.run, WATCH_S)
        sender = RoutedSender(pair, TOPIC, client)
        await sender.create_topic()
        files.start_nameserver(pair, SPARE_NAMESERVER, plan[-1])
        await trio.sleep(LEARNT_S)
        nursery.start_soon(_keep_sending, run, sender)
        async with trio.open_nursery() as events:
            events.start_soon(_strike, run, case.cut, variation)
            restarts = variation.outage is not None and variation.outage.kind != "freeze"
            events.start_soon(_edit_files, run, plan, restarts)
        await _check_promise(run)
        await _finish(run, plan)
        nursery.cancel_scope.cancel()
    return await judge_messages(run)


async def _keep_sending(run: Unattended, sender: RoutedSender) -> None:
    while True:
        await sender.send_through(run.rng.choice(run.pair.nameserver_names))
        await trio.sleep(run.rng.uniform(0.0, RETRY_S))


async def _strike(run: Unattended, cut: Cut, variation: Variation) -> None:
    twin = run.rng.choice(NAMESERVERS)
    await trio.sleep(run.rng.uniform(0.0, FAULT_S))
    for source, target in cut:
        run.block(target, variation.blocking, [source])
        if twin == source:
            run.block(target, variation.blocking, [SPARE_NAMESERVER])
        if twin == target:
            run.block(SPARE_NAMESERVER, variation.blocking, [source])
    outage = variation.outage
    if outage is None:
        return
    await trio.sleep(run.rng.uniform(0.0, FAULT_S))
    if outage.kind == "freeze":
        run.freeze(outage.host)
        await trio.sleep(run.rng.uniform(0.0, FAULT_S))
        run.thaw(outage.host)
    else:
        await (run.kill if outage.kind == "restart" else run.stop)(outage.host)
        await trio.sleep(run.rng.uniform(0.0, FAULT_S))
        await run.up(outage.host)


async def _edit_files(run: Unattended, plan: Sequence[Sequence[str]], must_wait: bool) -> None:
    """Write the steps. A replica that restarts takes its file unchecked, so that needs waits."""
    pair = run.pair
    for nameservers in plan[1:]:
        for name in run.rng.sample(pair.broker_names, 3):
            await trio.sleep(run.rng.choice((0.0, run.rng.uniform(0.0, EDIT_S))))
            files.write_nameservers(pair, nameservers, at=[name])
        await trio.sleep(run.rng.uniform(0.0, EDIT_S))
        if must_wait and files.list_waits(pair, pair.broker_names):
            return


def _list_in_force(run: Unattended, name: str) -> list[str]:
    return sorted(map(host_of, run.pair.parts(name).nameservers.addresses))


def _check_members_lists(run: Unattended) -> None:
    pair = run.pair
    members = pair.watch.records[max(pair.watch.records)].record.members
    replicas = {name: pair.replica(name) for name in pair.broker_names}
    names = [name for name, one in replicas.items() if one and one.store_id in members]
    lists = [_list_in_force(run, name) for name in names]
    run.claim(len(lists) < 2 or are_adjacent(*lists), f"the members have the lists {lists}", "I9")


async def _check_promise(run: Unattended) -> None:
    """Check that a replica leads if one can serve by each list that a replica has in force."""
    pair = run.pair
    await trio.sleep(2 * PROMISED_S)  # A list may change after a failover, and cause the next.
    everyone = pair.nameserver_names
    able = set(pair.broker_names)
    for name in pair.broker_names:
        pair.nameserver_names = _list_in_force(run, name)
        able = set(filter(run.watch.can_serve, able))
    pair.nameserver_names = everyone
    if able:
        since = trio.current_time()
        is_served = await until(lambda: run.acked(since), PROMISED_S)
        run.claim(is_served, f"{sorted(able)} can serve, but no send is acknowledged")


async def _finish(run: Unattended, plan: Sequence[Sequence[str]]) -> None:
    """Repair the network, and go on from the master's list, as a repeated playbook does."""
    pair = run.pair
    pair.healed()
    for name in (*pair.broker_names, *pair.nameserver_names):
        run.unblock(name)
    await run.wait_healthy()
    present = _list_in_force(run, pair.master_name())
    for nameservers in plan[[sorted(one) for one in plan].index(present) :]:
        await step_to(run, nameservers)
    await run.wait_healthy()
