"""Lists each pair command with the state before it and the state after it."""

from collections.abc import Awaitable, Callable
from typing import NamedTuple

import trio

from broker_trio.client.admin.pairs import plans as commands
from broker_trio.client.admin.pairs.plans import PairPlan
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import Risk
from tests.unit.broker.pair.cluster import Pair, wait_for
from tests.unit.client.admin.pairs.carrying_out import carry_out, of, seen

RISK = Risk("ops", "the old disk is gone", 1)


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
    await wait_for(lambda: bool(found.a.replica.status().is_follower_caught_up))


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
