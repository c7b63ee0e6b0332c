"""The console's first page: a picture of the cluster, `doctor`'s findings, and recent failovers."""

from itertools import pairwise
from typing import Final, NamedTuple

from starlette.responses import Response

from broker_trio.client.admin.integrity.damage import describe_damage
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView, kept_of, label
from broker_trio.client.admin.partial import report_problems
from broker_trio.client.admin.statistics import Summary
from broker_trio.console.charts import draw_charts
from broker_trio.console.pages.groups import ranked
from broker_trio.console.visit import Visit
from broker_trio.model.names import replica_on_host
from broker_trio.model.pair import (
    ACTION_TEXTS,
    CAUSES,
    LEADING,
    PairState,
    ReplicationLag,
    state_name,
)
from broker_trio.model.route import MASTER_ID
from broker_trio.ops.doctor.checkup import check_cluster
from broker_trio.ops.doctor.cluster_facts import BrokerSeen, ClusterSeen
from broker_trio.ops.doctor.findings import WEIGHT, lines_of
from broker_trio.ops.doctor.pairs import is_pair
from broker_trio.ops.doctor.stores import judge_store
from broker_trio.ops.views.overview import group_rows, topic_rows

LISTED_MAX: Final = 5
FAILOVERS_MAX: Final = 10


class ReplicaBox(NamedTuple):
    """One broker process in the picture."""

    role: str
    level: str
    name: str
    address: str
    summary: Summary | None = None
    lag: ReplicationLag | None = None


class BrokerCard(NamedTuple):
    """One broker name: its replicas, the master first, and the verdict on the pair."""

    name: str
    level: str
    status: str
    replicas: list[ReplicaBox]
    text: str = ""
    command: str = ""


class FailoverRow(NamedTuple):
    """One change of a pair. Replicas know the time only of their own automatic ones."""

    time_ms: int
    epoch: int
    text: str
    cause: str


async def picture(visit: Visit) -> Response:
    cluster = visit.cluster
    if not await visit.may_inspect_cluster():
        return visit.render("welcome")
    down = {
        name: BrokerCard(name, "fail", "unreachable", [], why)
        for name, why in visit.missing.items()
    }
    checkup = await check_cluster(cluster, visit.target, groups=False)
    seen = checkup.seen
    topics = await visit.part("topics", topic_rows(cluster))
    groups = await visit.part("groups", group_rows(cluster))
    report_problems(topics.problems if topics else {})
    cards = down | {view.broker_name: _card(seen, view) for view in seen.pairs}
    failovers = [row for view in seen.pairs for row in _failovers(view)]
    lines = lines_of(checkup.findings, show_all=False, located=checkup.located)
    in_trouble = [one for one in ranked(groups.rows if groups else []) if one.is_bad]
    return visit.render(
        "cluster",
        hour=await draw_charts(visit, "cluster"),
        nameservers=sorted(seen.nameservers, key=lambda one: one.address),
        proxies=seen.proxies,
        cards=[cards[name] for name in sorted(cards)],
        findings=sorted(lines, key=lambda line: -WEIGHT[line.level]),
        failovers=sorted(failovers, reverse=True)[:FAILOVERS_MAX],
        stores=[(one, judge_store(one)) for one in sorted(seen.brokers, key=lambda one: one.label)],
        topics=topics.rows if topics else [],
        groups=groups.rows if groups else [],
        worst=in_trouble[:LISTED_MAX],
        unlisted=len(in_trouble[LISTED_MAX:]),
    )


def _card(seen: ClusterSeen, view: PairView) -> BrokerCard:
    """Build the card of one broker name from `view`, the statuses of its replicas."""
    name = view.broker_name
    brokers = {one.address: one for one in seen.brokers if one.name == name}
    # A single broker, or an Apache master with its slaves, has no verdict. It is judged by whether
    # a master responds, and by the damage that its stores report.
    if not is_pair(view, list(brokers)):
        boxes = [_build_registered_box(one) for one in brokers.values()]
        if any(box.role == "master" for box in boxes):
            if any(one.integrity and describe_damage(one.integrity) for one in brokers.values()):
                return BrokerCard(name, "fail", "its store needs attention", boxes)
            return BrokerCard(name, "ok", "serving", boxes)
        return BrokerCard(name, "fail", "no master", boxes)
    found = verdict(view)
    master = view.master
    lags = {lag.replica_id: lag for lag in master.slaves} if master else {}
    usual_states = {PairState.MASTER, PairState.SLAVE}
    if found.is_healthy:  # Otherwise a learner may be the replica that should be in sync.
        usual_states.add(PairState.LEARNER)
    boxes = []
    master_first = sorted(view.replicas, key=lambda address: view.replicas[address] is not master)
    for address in master_first:
        status = view.replicas[address]
        role = "master" if status.state in LEADING else state_name(status.state)
        level = "ok" if status.state in usual_states else "warn"
        summary = Summary.of(brokers[address].runtime) if address in brokers else None
        lag = lags.get(status.replica_id)
        boxes.append(ReplicaBox(role, level, label(status), address, summary, lag))
    # A server that gave no status gets a box if it is a replica's peer, or is registered under
    # this name.
    peers = {peer for status in view.replicas.values() for peer in status.peers} | brokers.keys()
    boxes += [ReplicaBox("no response", "fail", name, at) for at in view.silent if at in peers]
    todo = found.instruction
    if (
        found.is_healthy
    ):  # The text may still warn of a disk, a floating address or a load balancer.
        return BrokerCard(name, "ok", "healthy", boxes, todo.text, todo.command)
    level = "fail" if todo.is_urgent else "warn"
    return BrokerCard(name, level, found.problem, boxes, todo.text, todo.command)


def _build_registered_box(broker: BrokerSeen) -> ReplicaBox:
    if broker.error:
        return ReplicaBox("no response", "fail", broker.label, broker.address)
    role = "master" if broker.broker_id == MASTER_ID else "slave"
    return ReplicaBox(role, "ok", broker.label, broker.address, Summary.of(broker.runtime))


def _failovers(view: PairView) -> list[FailoverRow]:
    """List a pair's failovers.

    Each replica remembers its own automatic actions with time and cause. Other
    changes of the master are derived from the master's list of past epochs, which has neither.
    """
    reasons = {str(cause): reason for cause, (_, reason) in CAUSES.items()}
    names = {
        kept_of(status).store_id: replica_on_host(label(status), address)
        for address, status in view.replicas.items()
    }
    rows = [
        FailoverRow(
            order.time_ms,
            order.epoch,
            f"{names[kept_of(status).store_id]} {ACTION_TEXTS.get(order.kind, order.kind)}",
            reasons.get(order.cause, order.cause),
        )
        for status in view.replicas.values()
        for order in (status.failover.actions if status.failover else ())
    ]
    epochs = [line.epoch for line in kept_of(view.master).epochs] if view.master else []
    for before, epoch in pairwise(epochs):
        counters = range(before.counter + 1, epoch.counter + 1)
        if epoch.master != before.master and not any(row.epoch in counters for row in rows):
            text = (
                f"{names.get(epoch.master, f'a replica of {view.broker_name}')} became the master"
            )
            rows.append(FailoverRow(0, epoch.counter, text, "by a command, or before a restart"))
    return rows
