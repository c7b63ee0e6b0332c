"""Every pair command, killed at each of its steps, and run again: it ends where it should.

    before   the step's action never left             action  it left, nobody heard the response
    after    the step was in force, the next one never came

In between and afterwards two replicas never may write at once, and nothing is half done.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import product
from typing import NamedTuple

import pytest
import trio

from broker_trio.client.admin.pairs import plans as commands
from broker_trio.client.admin.pairs.plans import PairPlan
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.errors import Refused
from broker_trio.model.pair import Risk
from tests.unit.broker.pair.cluster import Pair, wait_for
from tests.unit.client.admin.pairs.test_commands import action_of, carry_out, of, seen

RISK = Risk("ops", "the old disk is gone", 1)
RERUNS_MAX = 6


class Case(NamedTuple):
    """One command: what came before, its plan, its steps, and what it must have reached."""

    name: str
    prepare: Callable[[Pair], Awaitable[None]]
    plan: Callable[[Pair, PairView], PairPlan]
    steps: int
    reached: Callable[[Pair], bool]


async def nothing(_found: Pair) -> None:
    """A healthy pair."""


async def master_gone(found: Pair) -> None:
    found.a.append()
    await trio.sleep(0.2)
    found.a.kill()


async def all_gone(found: Pair) -> None:
    """The master's host, and two of three nameservers."""
    await master_gone(found)
    found.cluster.down |= {"ns0:9876", "ns1:9876"}


async def slave_gone(found: Pair) -> None:
    found.b.kill()


async def slave_back(found: Pair) -> None:
    """After `degrade`, before the pair restores itself."""
    found.b.kill()
    await carry_out(found, commands.plan_degrade(view := await seen(found), of(view, found.a)))
    found.b.start(found.nursery)
    await wait_for(lambda: bool(found.a.replica.status().level))


async def fenced(found: Pair) -> None:
    await found.send_action(found.b, "fence")


def is_master(found: Pair, name: str, members: int) -> bool:
    node = found.a if name == "a" else found.b
    return node.state == "owner" and len(node.replica.members) == members


CASES = (
    Case("promote", master_gone,
         lambda found, view: commands.plan_promote(view, of(view, found.b), one_copy=True),
         2, lambda found: is_master(found, "b", 1)),
    Case("accept-loss", master_gone,
         lambda found, view: commands.plan_force(view, of(view, found.b), RISK),
         1, lambda found: is_master(found, "b", 1)),
    Case("fenced-host", all_gone,
         lambda found, view: commands.plan_force(view, of(view, found.b), RISK, fenced_host="a"),
         1, lambda found: is_master(found, "b", 1)),
    Case("degrade", slave_gone,
         lambda found, view: commands.plan_degrade(view, of(view, found.a)),
         1, lambda found: is_master(found, "a", 1)),
    Case("restore", slave_back,
         lambda found, view: commands.plan_restore(view, of(view, found.a)),
         1, lambda found: is_master(found, "a", 2)),
    Case("switchover", nothing,
         lambda found, view: commands.plan_switchover(view, of(view, found.a), of(view, found.b)),
         2, lambda found: is_master(found, "b", 2)),
    Case("fence", nothing,
         lambda found, view: commands.plan_fence(view, of(view, found.b), fenced=True),
         1, lambda found: found.b.state == "fenced"),
    Case("rejoin", fenced,
         lambda found, view: commands.plan_fence(view, of(view, found.b), fenced=False),
         1, lambda found: found.b.state == "slave"),
)  # fmt: skip
KILLS = [
    pytest.param(case, step, when, pause_s, id=f"{case.name}-{step}-{when}-{pause_s:g}s")
    for case in CASES
    for step, when, pause_s in product(range(case.steps), ("before", "order", "after"), (0.0, 12.0))
]


async def killed(found: Pair, plan: PairPlan, at: int, when: str) -> None:
    """The command up to that moment."""
    status = await carry_out(found, plan, at + 1 if when == "after" else at)

    async def unanswered() -> None:
        with suppress(Refused):
            await found.give(plan.steps[at].address, action_of(plan.steps[at], status))

    if when == "order":
        found.nursery.start_soon(unanswered)
        await trio.sleep(0.0015)  # it has arrived, and nobody will hear of it


async def one_writer(found: Pair) -> None:
    """All the time."""
    while True:
        now, down = trio.current_time(), found.cluster.down
        writers = [
            node.address
            for node in (found.a, found.b)
            if node.address not in down and node.replica.may_write(now) is None
        ]
        assert len(writers) <= 1, writers
        await trio.sleep(0.05)


@pytest.mark.parametrize(("case", "step", "when", "pause_s"), KILLS)
async def test_a_killed_command_is_ended_by_running_it_again(
    autojump_clock, found, case: Case, step: int, when: str, pause_s: float
) -> None:
    """At most a few times, for what a check refuses it ends or ends by itself within seconds."""
    found.nursery.start_soon(one_writer, found)
    await case.prepare(found)
    await killed(found, case.plan(found, await seen(found)), step, when)
    await trio.sleep(pause_s)
    for _ in range(RERUNS_MAX):
        plan = case.plan(found, await seen(found))
        if plan.already or case.reached(found):
            break
        if plan.refused:
            await trio.sleep(4)
            continue
        try:
            await carry_out(found, plan)
        except Refused:
            await trio.sleep(4)
    await wait_for(lambda: case.reached(found), 20)
    await trio.sleep(5)
    assert case.reached(found), "and it stays so"
