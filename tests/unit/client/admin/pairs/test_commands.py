"""Commands over real replicas: what checks say, what an instruction names, what reruns do."""

import pytest
import trio

from broker_trio.client.admin.pairs import plans as commands
from broker_trio.client.admin.pairs.plans import PairPlan
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.pair import Risk
from broker_trio.wire.bodies import pair as bodies
from tests.unit.broker.pair.cluster import NAME, wait_for
from tests.unit.client.admin.pairs.carrying_out import carry_out, of, seen


def refused(plan: PairPlan) -> list[str]:
    assert plan.steps == []
    return [check.name for check in plan.safety_checks if not check.ok]


async def test_a_healthy_pair_needs_nothing(autojump_clock, found):
    """Its instruction is ok, and a promotion of the slave is refused with the better command."""
    view = await seen(found)
    assert verdict(view).instruction.kind == "ok"
    plan = commands.plan_promote(view, of(view, found.b))
    assert refused(plan) == ["the master is gone"]
    assert plan.next == "broker-trio switchover broker-a/1 broker-a/2"
    assert commands.plan_promote(view, of(view, found.a)).already


async def test_a_dead_master_is_replaced_and_comes_back(autojump_clock, found):
    """promote --one-copy: master, then degraded, then two copies again when the old one is back."""
    found.a.append()
    await trio.sleep(0.2)
    found.a.kill()
    view = await seen(found)
    reported = verdict(view).instruction
    assert (reported.kind, reported.command) == (
        "promote",
        "broker-trio promote broker-a/2 --one-copy",
    )
    plan = commands.plan_promote(view, of(view, found.b), one_copy=True)
    assert [step.action.kind for step in plan.steps] == ["promote", "degrade"]
    assert plan.loss == "nothing that was acknowledged with two copies"
    await carry_out(found, plan)
    assert found.b.replica.may_ack_with_one_copy(trio.current_time())
    view = await seen(found)
    assert verdict(view).instruction.kind == "restore"
    assert commands.plan_promote(view, of(view, found.b), one_copy=True).already
    found.a.start(found.nursery)
    await wait_for(lambda: found.a.state == "slave" and len(found.b.replica.members) == 2)
    assert verdict(await seen(found)).instruction.kind == "ok"


async def test_a_dead_slave_is_named_with_its_command(autojump_clock, found):
    """The master responds with 11: degrade it; after that the slave may not be promoted."""
    found.streaming = False
    found.b.kill()
    found.a.replica.followers.table.clear()
    view = await seen(found)
    assert verdict(view).instruction.command == "broker-trio degrade broker-a/1"
    await carry_out(found, commands.plan_degrade(view, of(view, found.a)))
    assert commands.plan_degrade(await seen(found), found.a.replica.status()).already
    found.a.append()
    found.a.kill()
    found.b.start(found.nursery)
    await trio.sleep(1)
    view = await seen(found)
    plan = commands.plan_promote(view, of(view, found.b))
    assert refused(plan) == ["nothing acknowledged is missing"]
    reported = verdict(view).instruction
    assert (reported.kind, "bring back" in reported.text) == ("wait", True)
    assert "promote broker-a/2 --accept-loss --reason TEXT`, which loses the ackn" in reported.text
    risk = Risk("me", "a burnt", 0)
    await carry_out(found, commands.plan_force(view, of(view, found.b), risk))
    assert found.b.state == "owner"


async def test_too_few_nameservers_refuse_promote_and_degrade(autojump_clock, found):
    """promote and degrade need a majority; --fenced is for exactly this, and only then."""
    risk = Risk("me", "a is off", 0)
    view = await seen(found)
    force = commands.plan_force(view, of(view, found.b), risk, fenced_host="a")
    assert refused(force) == ["no majority of the nameservers responds"]
    found.a.kill()
    found.cluster.down |= {"ns0:9876", "ns1:9876"}
    view = await seen(found)
    plan = commands.plan_promote(view, of(view, found.b))
    assert refused(plan) == ["a majority of the nameservers responds"]
    assert "--fenced HOST" in plan.next
    assert verdict(view).instruction.kind == "recover"
    forced = commands.plan_force(view, of(view, found.b), risk, fenced_host="a")
    assert "split brain" in forced.notes[-1]
    await carry_out(found, forced)
    found.b.append()


async def test_switchover_and_back(autojump_clock, found):
    """Both ways, by plan; a repeat has nothing to do."""
    for source, target in ((found.a, found.b), (found.b, found.a)):
        await wait_for(lambda source=source: source.replica.status().is_follower_caught_up)
        view = await seen(found)
        plan = commands.plan_switchover(view, of(view, source), of(view, target))
        await carry_out(found, plan)
        await wait_for(lambda source=source: source.state == "slave")
        view = await seen(found)
        again = commands.plan_switchover(view, of(view, source), of(view, target))
        assert again.already


@pytest.mark.parametrize("cut_after", ["order", "persist"])
async def test_an_interrupted_promote_is_finished_by_running_it_again(
    autojump_clock, found, cut_after
):
    """Whatever was reached, the same command ends it; the instruction says so in between."""
    found.a.kill()
    view = await seen(found)
    plan = commands.plan_promote(view, of(view, found.b))
    found.cluster.cut |= {("b:10911", f"ns{n}:9876") for n in range(3)}
    await found.send_action(found.b, "promote", above=view.above)
    if cut_after == "persist":
        found.b.kill()
        found.b.start(found.nursery)
    await trio.sleep(3)
    found.cluster.cut.clear()
    if cut_after == "persist":
        view = await seen(found)
        reported = verdict(view).instruction
        assert (reported.kind, reported.command) == ("finish", "broker-trio promote broker-a/2")
        plan = commands.plan_promote(view, of(view, found.b))
        await carry_out(found, plan)
    await found.until(found.b, "owner")


async def test_a_promise_left_behind_is_lifted_over(autojump_clock, found):
    """B promised and got nowhere: A is still master, and a record of A above it takes B back."""
    far = [f"ns{n}:9876" for n in range(3)] + ["a:10911"]
    found.cluster.cut |= {("b:10911", one) for one in far}
    await found.send_action(found.b, "promote")
    await trio.sleep(2)
    found.b.kill()
    found.cluster.cut.clear()
    found.b.start(found.nursery)
    await trio.sleep(2)
    view = await seen(found)
    reported = verdict(view).instruction
    assert (reported.kind, reported.command) == ("finish", "broker-trio promote broker-a/1")
    await carry_out(found, commands.plan_promote(view, of(view, found.a)))
    await found.until(found.b, "slave")
    assert verdict(await seen(found)).instruction.kind == "ok"


async def test_nameservers_that_forgot_are_named(autojump_clock, found):
    """Two of three without a file cannot learn again by themselves: adopt."""
    found.streaming = False
    found.cluster.cut |= {("a:10911", "b:10911"), ("b:10911", "a:10911")}
    for nameserver in found.nameservers[:2]:
        nameserver.service.epoch_table.state = nameserver.service.epoch_table.kept = None
    await trio.sleep(8)
    reported = verdict(await seen(found)).instruction
    assert (reported.kind, reported.command) == ("adopt", "broker-trio pair adopt")
    found.a.kill()
    assert verdict(await seen(found)).instruction.kind == "adopt"


def test_commands_round_trip_on_the_wire():
    action = bodies.PairAction(
        broker_name=NAME, kind="force", above=7, risk=Risk("me", "why", 5), unleased=True
    )
    assert bodies.decode(bodies.encode(action), bodies.PairAction) == action
