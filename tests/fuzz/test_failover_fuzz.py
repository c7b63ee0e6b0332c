"""No status or report of another server stops a replica, a nameserver or a command."""

import random
from functools import partial

import cbor2
import msgspec
import pytest
import trio

from broker_trio.broker.failover import fitness, rules
from broker_trio.broker.pair.peers import Peers
from broker_trio.cli.pair.status import failover_lines
from broker_trio.client.admin.pairs import plans
from broker_trio.client.admin.pairs.report import read_view
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.pair import Fitness, MemberStatus
from broker_trio.namesrv.pairs.probing import ReplicaProbes
from broker_trio.namesrv.pairs.sightings import REPLICAS_MAX, Sightings
from broker_trio.runtime.address_list import AddressList
from broker_trio.sim.clock import SimClock
from broker_trio.sim.simulate import simulate
from broker_trio.wire.bodies import pair as bodies
from tests.fuzz.mutate import forge, survives
from tests.seeds import short_and_long
from tests.simulator.cluster.cluster import sound
from tests.simulator.cluster.pair import LEARNER, TWO_DISKS
from tests.simulator.cluster.pair_operator import RISK
from tests.simulator.scenarios.catalogue import silence
from tests.simulator.scenarios.failover import three
from tests.simulator.scenarios.failover.run import MASTER, NAMESERVERS, SLAVE, Play, perform

ACTION = bodies.PairAction(broker_name="p", kind="replace", follower="c" * 32, is_cut_off=True)
NAMING = bodies.Naming(
    broker_name="p",
    report=bodies.ReplicaReport(
        store_id="a" * 32, address="10.0.0.9:10911", fitness=Fitness.ABLE, probe_within_ms=0
    ),
)


@pytest.fixture(scope="module")
def views():
    """What three replicas and their nameservers report: healthy, cut, and without one of them."""
    found = []

    async def script(run):
        poll = run.base.operator.poll
        found.append(await poll())
        run.cut(LEARNER, NAMESERVERS[0])
        await trio.sleep(4.0)
        found.append(await poll())
        await run.kill(SLAVE)
        await three.members_are(run, MASTER, LEARNER)
        found.append(await poll())
        await run.up(SLAVE)

    with silence():
        play = Play(script, (TWO_DISKS,))
        simulate(0, lambda world: perform(world, sound, [play], replicas=3))
    return found


def forge_body(rng, body):
    return forge(rng, msgspec.to_builtins(body), cbor2.dumps)


def judge_as_command(view):
    verdict(view)
    failover_lines(view, "")
    for target in view.replicas.values():
        plans.plan_promote(view, target)
        plans.plan_force(view, target, RISK)
        plans.plan_degrade(view, target)
        plans.plan_restore(view, target)
        for source in view.replicas.values():
            plans.plan_switchover(view, source, target)


def judge_as_replica(own, peer, others, nameservers):
    """`own` is a true status, from which the replica's state is taken."""
    state, count = own.kept, len(nameservers)
    responses = [fitness.AgedStatus(0.5, one) for one in nameservers]
    peers = Peers(AddressList(str(number) for number in range(len(others))))
    for number, status in enumerate(others):
        peers.note(str(number), status)
    situation = rules.Situation(
        rules.FailoverSettings(learners_step_in=True),
        state,
        count,
        leads=state.established.master == state.store_id,
        is_confirmed=True,
        network=fitness.judge_network(state.store_id, responses, count),
        is_reached_anew=fitness.is_reached_within(2.0, state.store_id, responses, count),
        rivals=tuple(
            fitness.judge_rival(one, peer, responses) for one in state.established.members
        ),
        nameservers=tuple(nameservers),
        peer=peer,
        master_lost_s=5.0,
        slave_silent_s=5.0,
        send_waits=True,
        learners=tuple(rules.Learner(one, keeps_up=True) for one in others if one.kept),
    )
    rules.choose_action(situation)
    rules.judge_fitness(situation)
    rules.against_learners(situation)
    rules.is_ahead(situation)
    rules.is_cut_off(situation)
    rules.find_other_master(situation, peers.find_peer(state))


def use_status(view, address, data):
    """Let everybody read it in place of what the server at this address has reported."""
    status = bodies.decode(data, MemberStatus)
    replicas, nameservers = dict(view.replicas), dict(view.nameservers)
    (replicas if address in replicas else nameservers)[address] = status
    for at, own in view.replicas.items():
        others = [one for where, one in replicas.items() if where != at]
        judge_as_replica(own, replicas.get(own.peer), others, list(nameservers.values()))
    # A command keeps these, as `ask_pair` does.
    replicas = {at: one for at, one in replicas.items() if one.kept is not None}
    nameservers = {at: one for at, one in nameservers.items() if one.is_nameserver}
    judge_as_command(view._replace(replicas=replicas, nameservers=nameservers))


@pytest.mark.medium
@short_and_long(1, 300, 30_000)
def test_forged_status_is_judged_or_is_a_protocol_error(views, seed, rounds):
    rng = random.Random(seed)

    def is_judged(view):
        address, status = rng.choice([*view.replicas.items(), *view.nameservers.items()])
        return survives(partial(use_status, view, address), forge_body(rng, status))

    assert set(map(is_judged, rng.choices(views, k=rounds))) == {True, False}


@pytest.mark.medium
@short_and_long(1, 100, 10_000)
def test_forged_report_of_three_gives_playbooks_a_verdict_or_a_decode_error(views, seed, rounds):
    rng = random.Random(seed)

    def is_judged(view):
        servers = msgspec.to_builtins({"replicas": view.replicas, "witnesses": view.nameservers})
        report = {"broker_name": view.broker_name, "silent": view.silent, **servers}
        forged = forge(rng, report, msgspec.json.encode)
        return survives(lambda data: verdict(read_view(data)), forged, msgspec.DecodeError)

    assert set(map(is_judged, rng.choices(views, k=rounds))) == {True, False}


@short_and_long(1, 100, 5_000)
def test_forged_action_is_a_value_or_a_protocol_error(seed, rounds):
    rng = random.Random(seed)
    decode = partial(bodies.decode, kind=bodies.PairAction)
    assert {survives(decode, forge_body(rng, ACTION)) for _ in range(rounds)} == {True, False}


@short_and_long(1, 200, 10_000)
def test_forged_report_of_a_replica_leaves_the_nameservers_status_readable(seed, rounds):
    """Its addresses are probed in the simulated network."""
    rng = random.Random(seed)

    def note(sightings, data):
        report = bodies.decode(data, bodies.Naming).report
        if report is not None:
            sightings.note("p", report, trio.current_time())

    async def scenario(world):
        probes = ReplicaProbes(world.network.host("ns"), SimClock())
        world.nursery.start_soon(probes.run)
        sightings, results = Sightings(probes), set()
        for _ in range(rounds):
            results.add(survives(partial(note, sightings), forge_body(rng, NAMING)))
            await trio.sleep(0.1)
            seen = sightings.describe("p", trio.current_time())
            status = MemberStatus(broker_name="p", is_nameserver=True, sightings=seen)
            assert bodies.decode(bodies.encode(status), MemberStatus) == status
            assert len(seen) <= REPLICAS_MAX
        assert results == {True, False}

    simulate(seed, scenario)
