"""Every pair command, killed at each of its steps, and run again: it ends where it should.

    before   the step's action never left             action  it left, nobody heard the response
    after    the step was in force, the next one never came

In between and afterwards two replicas never may write at once, and nothing is half done.
"""

from contextlib import suppress
from itertools import product

import pytest
import trio

from broker_trio.client.admin.pairs.plans import PairPlan
from broker_trio.model.errors import Refused
from tests.unit.broker.pair.cluster import Pair, wait_for
from tests.unit.client.admin.pairs.carrying_out import action_of, carry_out, seen
from tests.unit.client.admin.pairs.command_cases import CASES, Case

RERUNS_MAX = 6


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


@pytest.mark.medium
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
