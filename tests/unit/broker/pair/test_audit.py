"""What an operator requested, and what became of it, is in the brokers' logs and counters."""

from typing import Any

import pytest
import structlog
import trio

from broker_trio.client.admin.pairs import plans as commands
from broker_trio.model.errors import Refused
from tests.unit.broker.pair.cluster import wait_for
from tests.unit.client.admin.pairs.carrying_out import carry_out, of, seen
from tests.unit.client.admin.pairs.command_cases import CASES, Case


def lines(logs: list[Any], event: str) -> list[str]:
    return [one["verb"] for one in logs if one["event"] == event]


@pytest.mark.parametrize("case", CASES, ids=[case.name for case in CASES])
async def test_each_action_is_a_line_before_and_after(autojump_clock, found, case: Case) -> None:
    """Who asked, for what, above which epoch, at whose risk; and the state that it led to."""
    await case.prepare(found)
    plan = case.plan(found, await seen(found))
    with structlog.testing.capture_logs() as logs:
        await carry_out(found, plan)
    wanted = [step.action.kind for step in plan.steps]
    assert lines(logs, "pair.order") == lines(logs, "pair.ordered") == wanted
    for one in logs:
        if one["event"] == "pair.order":
            assert one["peer"] == "10.9.9.9:1"
            assert ("the old disk is gone" in one["risk"]) == (
                case.name in {"accept-loss", "fenced-host"}
            )


async def test_a_refused_action_is_a_line_too(autojump_clock, found) -> None:
    """With the reason; nothing changed."""
    before = found.b.replica.changes
    with structlog.testing.capture_logs() as logs, pytest.raises(Refused):
        await found.send_action(found.b, "degrade")
    assert lines(logs, "pair.order") == lines(logs, "pair.order_refused") == ["degrade"]
    assert found.b.replica.changes == before


async def test_each_change_of_role_is_counted_and_logged_at_both(autojump_clock, found) -> None:
    """A switchover there and back: each replica tells each of its own changes."""
    with structlog.testing.capture_logs() as logs:
        for source, target in ((found.a, found.b), (found.b, found.a)):
            before = [node.replica.changes for node in (found.a, found.b)]
            view = await seen(found)
            plan = commands.plan_switchover(view, of(view, source), of(view, target))
            if plan.clears_within_s:  # The command too waits for a new slave's first ack.
                await trio.sleep(plan.clears_within_s)
                view = await seen(found)
                plan = commands.plan_switchover(view, of(view, source), of(view, target))
            await carry_out(found, plan)
            await wait_for(lambda: {found.a.state, found.b.state} <= {"owner", "slave"})
            after = [node.replica.changes for node in (found.a, found.b)]
            assert all(new > old for new, old in zip(after, before, strict=True))
    states = [one["state"] for one in logs if one["event"] == "pair.changed"]
    assert states.count("owner") >= 2
    assert states.count("slave") >= 2
    assert all(one["epoch"] for one in logs if one["event"] == "pair.changed")
