"""The commands tell the truth about three replicas, and the simulator notices a lost copy."""

import pytest
import trio

from broker_trio.broker.failover import rules
from broker_trio.broker.failover.slave_watch import SlaveWatch
from broker_trio.client.admin.pairs.plans import plan_force, plan_switchover
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.pair import PairState
from broker_trio.sim.simulate import simulate
from broker_trio.sim.time import until
from tests.sim.failover.three_replicas import play
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.pair import LEARNER
from tests.simulator.cluster.pair_operator import RISK
from tests.simulator.scenarios.catalogue import silence
from tests.simulator.scenarios.failover import cuts, three
from tests.simulator.scenarios.failover.cut_cases import Direction, ReplicaOutage, Variation
from tests.simulator.scenarios.failover.faults import no_send_fails
from tests.simulator.scenarios.failover.run import MASTER, NAMESERVERS, SLAVE

pytestmark = pytest.mark.slow


async def judge(run):
    return verdict(await run.base.operator.poll())


def test_pair_status_says_whether_a_learner_could_step_in():
    async def script(run):
        assert (await judge(run)).is_healthy
        await run.kill(SLAVE)
        await three.members_are(run, MASTER, LEARNER)
        found = await judge(run)
        assert found.problem == (
            "no spare replica is ready for the next failure: pair/2 on b1 does not respond"
        )
        assert found.instruction.is_slave_in_sync
        await run.up(SLAVE)
        await trio.sleep(3.0)
        assert (await judge(run)).is_healthy
        run.hang(SLAVE)
        await trio.sleep(5.0)
        assert "replica 2's disk hangs" in (await judge(run)).problem

    play(script)


def test_pair_status_doubts_a_failover_only_if_a_member_is_cut_off():
    async def script(run):
        run.cut(LEARNER, *NAMESERVERS[:2])
        await trio.sleep(6.0)
        found = await judge(run)
        assert "pair/3 cannot connect to" in found.instruction.text
        assert "a failover would not work" not in found.instruction.text
        run.cut(SLAVE, *NAMESERVERS[:2])
        await trio.sleep(6.0)
        assert (await judge(run)).problem == "it could not fail over"

    play(script)


def test_a_cut_that_moves_between_slave_and_learner_swaps_them_ever_more_slowly():
    async def script(run):
        before = len(run.pair.watch.records)
        with three.two_copies(run):
            for cut, other in [(SLAVE, LEARNER), (LEARNER, SLAVE)] * 3:
                run.cut(cut, *NAMESERVERS)
                run.heal(other, *NAMESERVERS)
                await trio.sleep(10.5)
        assert len(run.pair.watch.records) - before == 4, "two swaps of two records each"

    play(script)


def test_the_dropped_slave_gets_its_place_back_if_the_learner_dies_meanwhile():
    async def script(run):
        with three.two_copies(run):
            run.cut(SLAVE, *NAMESERVERS)
            await run.proposal(MASTER)
            await run.kill(LEARNER)
            await three.members_are(run, MASTER, SLAVE)
            await run.serves(MASTER)

    play(script)


def test_pair_status_names_a_silent_member_by_its_own_id():
    async def script(run):
        await run.kill(SLAVE)
        await three.members_are(run, MASTER, LEARNER)
        await run.up(SLAVE)
        await run.pause(10.0)
        await run.kill(LEARNER)
        await trio.sleep(4.0)
        assert "pair/3 on b2 does not respond" in (await judge(run)).instruction.text

    play(script)


def test_a_learner_that_stepped_in_can_take_over_by_a_switchover():
    async def script(run):
        await run.kill(SLAVE)
        await three.members_are(run, MASTER, LEARNER)
        await run.up(SLAVE)
        with three.two_copies(run):
            assert not (await run.base.operator.switchover(MASTER)).refused
            await three.members_are(run, LEARNER, MASTER)
            since = trio.current_time()
            for sender in run.senders:  # The slave and the learner forward to the new master.
                assert await until(lambda name=sender.name: run.acked(since, name), 5.0)

    play(script)


def test_a_switchover_to_the_learner_keeps_two_copies_and_fails_no_send():
    async def script(run):
        run.watch.has_operator = True
        operator = run.base.operator
        view = await operator.poll()
        plan = plan_switchover(view, view.find("pair/1"), view.find("pair/3"))
        with three.two_copies(run), no_send_fails(run):
            assert await operator.carry_out(view, plan)
            await three.members_are(run, LEARNER, MASTER)
        await run.wait_healthy()

    play(script)


def test_a_switchover_to_an_unfit_learner_is_refused_and_changes_nothing():
    async def script(run):
        operator = run.base.operator
        run.hang(LEARNER)
        await trio.sleep(5.0)
        view = await operator.poll()
        plan = plan_switchover(view, view.find("pair/1"), view.find("pair/3"))
        assert "replica 3's disk hangs" in plan.refusal
        with three.no_epoch(run):
            for name, why in ((LEARNER, "disk hangs"), (SLAVE, "not a learner")):
                store_id = run.pair.replica(name).store_id
                assert why in await operator.send_action(MASTER, "replace", follower=store_id)
            assert "not a master" in await operator.send_action(SLAVE, "replace")

    play(script)


def test_members_that_return_after_a_forced_learner_never_lead_again():
    async def script(run):
        run.watch.has_operator = True
        operator = run.base.operator
        for name in (MASTER, SLAVE):
            await run.kill(name, power=True)
        assert not (await operator.promote(LEARNER)).steps
        view = await operator.poll()
        assert "declared lost" in " ".join(plan_force(view, view.find("pair/3"), RISK).notes)
        await operator.force("pair/3")
        await run.serves(LEARNER)
        for name in (MASTER, SLAVE):
            await run.up(name)
        await run.stays(LEARNER, 3.0)
        for name in (MASTER, SLAVE):
            assert run.pair.replica(name).machine.is_declared_lost
            await run.kill(name)
            run.empty_disk(name)

    play(script)


def test_a_learner_does_not_lead_clients_to_a_master_that_was_replaced():
    side = (MASTER, LEARNER, "ns1")
    ends = [(one, other) for one in side for other in (SLAVE, "ns0", "ns2")]
    cut = tuple(Direction(*way) for end in ends for way in (end, end[::-1]))
    variation = Variation(ReplicaOutage("stop", LEARNER), has_sends=True, blocking="drop")
    with silence():
        simulate(0, lambda world: cuts.hold(world, cut, variation, held_s=4.0, replicas=3))


def test_a_third_replica_with_manual_failover_never_becomes_a_member():
    async def script(run):
        run.pair.settings[LEARNER]["takeover"] = "manual"
        await run.stop(LEARNER)
        await run.up(LEARNER)
        await run.kill(SLAVE)
        await run.stays(MASTER, 6.0)
        assert run.pair.replica(LEARNER).status().state is PairState.LEARNER
        run.pair.settings[LEARNER]["takeover"] = "auto"
        await run.stop(LEARNER)

    play(script)


@pytest.mark.parametrize(
    ("owner", "name", "bug", "script", "invariant"),
    [
        (rules, "list_fit_learners", lambda situation: [], three.slave_fails, "I59"),
        (rules, "expects_learner", lambda situation: False, three.slave_fails, "I59"),
        (SlaveWatch, "probation_s", lambda *_: 0.0, three.both_stall, "I22"),
    ],
)
def test_a_planted_bug_is_found(monkeypatch, owner, name, bug, script, invariant):
    monkeypatch.setattr(owner, name, bug)
    with pytest.RaisesGroup(
        pytest.RaisesExc(Violation, match=invariant), flatten_subgroups=True, allow_unwrapped=True
    ):
        play(script)


def test_the_watch_alone_finds_a_needless_degrade(monkeypatch):
    async def script(run):
        await trio.sleep(8.0)
        await run.kill(SLAVE)
        await trio.sleep(5.0)

    monkeypatch.setattr(rules, "list_fit_learners", lambda situation: [])
    with pytest.RaisesGroup(
        pytest.RaisesExc(Violation, match="has been healthy"),
        flatten_subgroups=True,
        allow_unwrapped=True,
    ):
        play(script)
