"""Under any two faults, `pair status` is not "ok" while a send fails, and names the cause."""

import re
from contextlib import closing
from itertools import combinations

import pytest
import trio

from broker_trio.client.admin.pairs.plans import plan_promote, plan_switchover
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.route import Perm
from broker_trio.ops.doctor.pairs import state_of
from broker_trio.sim.simulate import simulate
from tests.simulator.cluster.pair import NAME, TWO_DISKS, Pair
from tests.simulator.cluster.pair_operator import HOST, Operator
from tests.simulator.cluster.producer import SimProducer

pytestmark = pytest.mark.slow


def cut_towards_slave(pair):
    pair.world.network.cut_one_way("b0", "b1")


def cut_towards_master(pair):
    pair.world.network.cut_one_way("b1", "b0")


def fill_disk(pair):
    disk = pair.node("b0").disk
    with closing(disk.open("stray", create=True)) as file:
        file.reserve(0, int(0.95 * disk.capacity_bytes) - disk.used_bytes)


def hang_disk(pair):
    pair.node("b0").disk.hang()


def forbid_writes(pair):
    pair.parts("b0").settings.broker_permission = Perm.READ


def drain(pair):
    for app in pair.nameserver_apps.values():
        list(app.table.wipe_write_perm(NAME))


def lose_routes(pair):
    for name, app in pair.nameserver_apps.items():
        app.table.unregister(NAME, pair.apps["b0"].address)  # As when its registration expires.
        pair.world.network.cut("b0", name)


CAUSES = {
    cut_towards_slave: (
        "pair/2 on 10.0.0.5 is running, but does not replicate from pair/1 (b0:10912: "
    ),
    cut_towards_master: "requests of pair/1 to it fail (b1:10911",
    fill_disk: "no room for sends",
    hang_disk: "its disk hangs",
    forbid_writes: "brokerPermission",
    drain: "no write permission at ns0",
    lose_routes: "pair/1 cannot connect to ns0:9876, ns1:9876, ns2:9876",
}


async def is_send_acknowledged(pair, producer_name):
    producer = SimProducer(pair, producer_name, "t")
    producer.go(1)
    await producer.done()
    return pair.history.sent[-1].outcome.name == "ACKED"


def judge_under(faults, *, takeover):
    """Check both properties, and return the instruction."""

    async def scenario(world):
        pair = Pair(world, TWO_DISKS)
        for settings in pair.settings.values():
            settings["takeover"] = takeover
        operator = Operator(pair)
        await pair.wait_healthy()
        await trio.sleep(3)
        assert await is_send_acknowledged(pair, "before")
        await trio.sleep(1)
        assert verdict(await operator.poll()).instruction.kind == "ok"
        for fault in faults:
            fault(pair)
        await is_send_acknowledged(pair, "meanwhile")  # A pair degrades only for a waiting send.
        await trio.sleep(10)
        instruction = verdict(await operator.poll()).instruction
        assert instruction.kind != "ok" or await is_send_acknowledged(pair, "after")
        advice = f"{instruction.heading} {instruction.text}"
        assert not re.search(r"\b(start|bring back)\b", advice), "every server is running"
        assert not re.search(r"\b(owner|promised|witness)\b", advice)
        instructions.append(instruction)
        world.power_loss()

    instructions = []
    simulate(0, scenario)
    return instructions[0]


@pytest.mark.parametrize("fault", CAUSES)
def test_each_cause_is_named(fault):
    assert CAUSES[fault] in judge_under([fault], takeover="manual").text


def test_degraded_pair_names_the_connection_that_fails():
    instruction = judge_under([cut_towards_slave], takeover="auto")
    assert instruction.kind == "restore"
    assert CAUSES[cut_towards_slave] in instruction.text


@pytest.mark.parametrize(("first", "second"), list(combinations(CAUSES, 2)))
def test_verdict_is_never_ok_while_sends_fail_and_starts_nothing_that_runs(first, second):
    judge_under([first, second], takeover="auto")


def view_after(cuts, *, takeover="manual"):
    """What the operator sees three seconds after these links were cut."""

    async def scenario(world):
        pair = Pair(world, TWO_DISKS)
        for settings in pair.settings.values():
            settings["takeover"] = takeover
        operator = Operator(pair)
        await pair.wait_healthy()
        await trio.sleep(3)
        for ends in cuts:
            world.network.cut(*ends)
        await trio.sleep(3)
        views.append(await operator.poll())
        world.power_loss()

    views = []
    simulate(0, scenario)
    return views[0]


FROM_NAMESERVERS = [("b0", "ns0"), ("b0", "ns1"), ("b0", "ns2")]


@pytest.mark.parametrize("takeover", ["manual", "auto"])
@pytest.mark.parametrize(
    ("cuts", "seen"),
    [
        ([], "its slave pair/2 on 10.0.0.5 sees it, and 3 of 3 nameservers see it"),
        ([(HOST, "b1")], "3 of 3 nameservers see it"),
        ([("b0", "b1")], "3 of 3 nameservers see it"),
        (FROM_NAMESERVERS, "its slave pair/2 on 10.0.0.5 sees it"),
        ([(HOST, "ns0"), (HOST, "ns1"), (HOST, "ns2")], "its slave pair/2 on 10.0.0.5 sees it"),
    ],
)
def test_master_that_others_see_is_not_to_be_replaced(cuts, seen, takeover):
    view = view_after([(HOST, "b0"), *cuts], takeover=takeover)
    found = verdict(view)
    assert found.problem == "the master is unreachable from here"
    assert (found.instruction.kind, found.instruction.command) == ("wait", "broker-trio doctor")
    assert "b0:10911: no answer within" in found.instruction.text
    assert f"); {seen}: " in state_of(view).text


def test_promotion_warns_of_a_master_that_others_see():
    view = view_after([(HOST, "b0")])
    plan = plan_promote(view, view.find("pair/2"), one_copy=True)
    assert "the master is gone" not in [check.name for check in plan.safety_checks]
    assert plan.notes[0].startswith("WARNING: this replaces a running master")


@pytest.mark.parametrize("nameservers", [2, 3])
def test_master_that_lost_its_slave_and_most_nameservers_is_to_be_replaced(nameservers):
    view = view_after([(HOST, "b0"), ("b0", "b1"), *FROM_NAMESERVERS[:nameservers]])
    assert verdict(view).instruction.command == "broker-trio promote pair/2 --one-copy"


SERVERS = ["b1", "ns0", "ns1", "ns2"]


def view_behind_firewall(sources=(), *, is_degraded=False):
    """What the operator sees of a manual pair, and the samples of a nameserver."""

    async def scenario(world):
        pair = Pair(world, TWO_DISKS)
        operator = Operator(pair)
        await pair.wait_healthy()
        await trio.sleep(3)
        if is_degraded:
            world.network.cut("b0", "b1")
            await operator.send_action("b0", "degrade")
            await trio.sleep(1)
        world.network.host(HOST)
        world.network.block_ports("b0", sources=sources)
        await is_send_acknowledged(pair, "meanwhile")
        await trio.sleep(15)
        found.append(await operator.poll())
        found.append({one.name: one.value for one in pair.nameserver_apps["ns0"]._source()})
        world.power_loss()

    found = []
    simulate(0, scenario)
    return found


@pytest.mark.parametrize("sources", [[], SERVERS], ids=["from afar", "on its host"])
def test_master_that_nobody_can_connect_to_is_to_be_replaced(sources):
    view, _ = view_behind_firewall(sources)
    found = verdict(view)
    assert found.problem == "the master's port is unreachable"
    assert "3 of 3 nameservers cannot connect to it (" in found.instruction.text
    assert found.instruction.command == "broker-trio promote pair/2 --one-copy"
    assert not plan_promote(view, view.find("pair/2"), one_copy=True).refused
    if sources:
        plan = plan_switchover(view, view.find("pair/1"), view.find("pair/2"))
        assert (plan.refused, plan.next) == (True, found.instruction.command)


def test_degraded_master_that_nobody_can_connect_to_is_named_and_kept():
    view, samples = view_behind_firewall(is_degraded=True)
    instruction = verdict(view).instruction
    assert (instruction.kind, instruction.command) == ("wait", "")
    assert "it runs degraded, so no replica can replace it: check the firewall" in instruction.text
    assert plan_promote(view, view.find("pair/2"), one_copy=True).refused
    assert samples["brokertrio_ns_master_unreachable_seconds"] > 1
    assert samples["brokertrio_ns_record_members"] == 1


def test_master_that_only_its_slave_reaches_is_not_called_healthy():
    view, _ = view_behind_firewall(SERVERS[1:])
    assert verdict(view).instruction.kind == "blocked"
    assert plan_promote(view, view.find("pair/2"), one_copy=True).refused
