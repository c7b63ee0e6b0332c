"""Checks what `pair status` and the alerts' metric say about a cut that is held for good.

The simulated operator is not cut off, as one on a host of its own. See cuts.py for the run.
"""

from typing import Final

from broker_trio.client.admin.pairs.cuts import Blocked, describe_cut, list_blocked
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.addresses import NAMESERVER_PORT
from tests.simulator.cluster.direct_sender import RoutedSender
from tests.simulator.cluster.pair import BROKERS
from tests.simulator.scenarios.failover.cut_cases import Cut, Direction
from tests.simulator.scenarios.failover.run import NAMESERVERS, Unattended

INVARIANT: Final = "I61"


async def check_not_ok(run: Unattended, sender: RoutedSender, nameserver: str) -> None:
    """After a failed send, raise `Violation` if the verdict is ok and sends still fail."""
    advice = verdict(await run.base.operator.poll()).instruction
    if advice.kind == "ok":
        problem = await sender.send_through(nameserver)
        text = f"sends via {nameserver} fail ({problem}), and the advice is {advice}"
        run.claim(not problem, text, INVARIANT)


async def check_advice(run: Unattended, sender: RoutedSender, cut: Cut) -> None:
    """Check the verdict on a pair that has come to rest, and follow it. Raises `Violation`."""
    failing = [one for one in NAMESERVERS if await sender.send_through(one)]
    view = await run.base.operator.poll()
    found = verdict(view)
    advice = found.instruction
    text = f"sends via {failing} fail, and the advice is {advice}"
    run.claim(not failing or advice.kind != "ok", text, INVARIANT)
    named = list_blocked(view)
    is_named = named == _list_observable(run, cut) and describe_cut(view) in advice.text
    run.claim(is_named, f"the cut is given as {named}, in {advice}", INVARIANT)
    _check_ticket(run, is_healthy=found.is_healthy)
    if len(failing) == len(NAMESERVERS):
        await _check_command(run, sender)


def _list_observable(run: Unattended, cut: Cut) -> list[Blocked]:
    def name(host: str) -> str:
        return run.base.operator.label(host) if host in BROKERS else f"{host}:{NAMESERVER_PORT}"

    return sorted(
        Blocked(name(source), name(target))
        for source, target in cut
        if source in BROKERS or Direction(target, source) not in cut
    )


def _check_ticket(run: Unattended, *, is_healthy: bool) -> None:
    """Check that the pair raises a ticket exactly if a replica could not go on alone."""
    watch = run.watch
    pilots = [pilot for pilot in map(watch.autopilot, BROKERS) if pilot is not None]
    has_ticket = any(pilot.status().is_cut_off for pilot in pilots)
    is_one_connected = sum(map(watch.is_connected, BROKERS)) == 1
    is_due = is_one_connected or not all(map(watch.is_heard, BROKERS))
    in_force = list(run.pair.watch.records.values())[-1].record
    if len(in_force.members) == len(BROKERS):  # A degraded pair has an alert of its own.
        run.claim(has_ticket == is_due, f"the ticket is {has_ticket}, not {is_due}", INVARIANT)
    run.claim(not (is_due and is_healthy), "a pair that is cut off is called healthy", INVARIANT)


async def _check_command(run: Unattended, sender: RoutedSender) -> None:
    """Check that a command is advised exactly if one can help, and that sends succeed after it."""
    can_help = any(map(run.watch.may_own, BROKERS))
    run.watch.has_operator = True
    advice = (await run.base.operator.follow()).instruction
    changes_roles = advice.kind in {"promote", "finish", "degrade"}
    run.claim(changes_roles == can_help, f"a command can help: {can_help}; {advice}", INVARIANT)
    if can_help:
        master = run.pair.master_name()
        hearing = [one for one in NAMESERVERS if master and run.watch.hears(one, master)]
        problem = await sender.send_through(hearing[0]) if hearing else "there is no master"
        run.claim(not problem, f"sends fail after {advice}: {problem}", INVARIANT)
