"""Carries out the steps of a pair command on replicas without a network."""

import msgspec

from broker_trio.client.admin.pairs.plans import PairPlan, PairStep
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import MemberStatus
from broker_trio.wire.bodies import pair as bodies
from tests.unit.broker.pair.cluster import NAME, Node, Pair, wait_for


async def seen(found: Pair) -> PairView:
    """What the command line would see: who is down is silent."""
    down = found.cluster.down
    nodes = [node for node in (found.a, found.b) if node.address not in down]
    answering = [nameserver for nameserver in found.nameservers if nameserver.address not in down]
    nameservers = {
        w.address: MemberStatus(
            broker_name=NAME,
            is_nameserver=True,
            forgot=w.service.epoch_table.forgot,
            record=w.service.epoch_table.record(NAME),
        )
        for w in answering
    }
    replicas = {node.address: node.replica.status() for node in nodes}
    return PairView(
        NAME, replicas, nameservers, dict.fromkeys(down, "refused"), len(found.nameservers)
    )


def of(view: PairView, node: Node) -> MemberStatus:
    return view.replicas[node.address]


def action_of(step: PairStep, before: MemberStatus | None) -> bodies.PairAction:
    """A switchover begins where the log ended at the step before."""
    if step.action.kind == "handover":
        return msgspec.structs.replace(step.action, end=before.log_end)
    return step.action


async def carry_out(found: Pair, plan: PairPlan, steps: int | None = None) -> MemberStatus | None:
    """Do all steps, or the first ones, as the command line does; return the last response."""
    assert not plan.refused
    status = None
    for step in plan.steps[:steps]:
        node = found.a if step.address == found.a.address else found.b
        status = await found.give(step.address, action_of(step, status))
        await wait_for(lambda node=node, step=step: step.is_done(node.replica.status()))
    return status
