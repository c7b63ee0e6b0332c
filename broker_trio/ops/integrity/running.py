"""Finds the replicas of running brokers, has them verify their stores, and judges the results.

This is the engine of `broker-trio verify`. A pass repairs damage from the other replica where it
can.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from broker_trio.client.admin.accounts.accounts import is_foreign
from broker_trio.client.admin.asking import Asked, ask_each
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.integrity.damage import describe_damage, describe_remaining_damage
from broker_trio.client.admin.pairs.statuses import NO_PAIR
from broker_trio.client.admin.pairs.view import label
from broker_trio.client.errors import AccessRefused, NotAllowed
from broker_trio.model.names import replica_on_host
from broker_trio.ops.errors import Failure, NobodyReached, OutcomeUnknown
from broker_trio.ops.integrity.texts import describe_amount, list_finding_lines
from broker_trio.ops.text import one_line
from broker_trio.wire.integrity import DamageFinding, IntegrityReport, PassProgress, VerifyRequest

UNABLE: Final = "it cannot verify its store: it is Apache RocketMQ"


class ReplicaResult(msgspec.Struct, frozen=True, kw_only=True):
    """One replica's report, or in `error` why there is none. `found` is what a new pass found."""

    replica: str
    address: str
    is_paired: bool
    report: IntegrityReport | None = None
    found: tuple[DamageFinding, ...] = ()
    error: str = ""
    is_unable: bool = False

    @property
    def label(self) -> str:
        """Its name with its host. A replica that reported no name has its address in `replica`."""
        has_address = self.replica.endswith(self.address)
        return self.replica if has_address else replica_on_host(self.replica, self.address)


async def fetch_reports(
    cluster: Cluster, wanted: str = "", addresses: tuple[str, ...] = ()
) -> list[ReplicaResult]:
    """Ask all brokers, or the NAME or NAME/ID `wanted`. `addresses` adds unregistered replicas.

    Raises `NobodyReached` if there is no such replica.
    """
    registered = await cluster.admin.brokers.replicas()
    name, _, replica_id = wanted.partition("/")
    if not name:
        await cluster.admin.brokers.report_absent()
    known = sorted({one.broker_name for one in registered})
    look = partial(cluster.admin.pairs.look, replicas=addresses, within_s=cluster.calls.timeout_s)
    views = await ask_each({one: one for one in ([name] if name else known)}, look)
    replicas = []
    for broker, view in views.all().items():
        # `view.replicas` are the members of a pair, and `view.classic` the slaves of an Apache
        # master. A replica that is down is still found, as the `peer` of the other one.
        statuses = {**view.classic, **view.replicas}
        found = {one.address for one in registered if one.broker_name == broker}
        found |= {
            *statuses,
            *addresses,
            *(peer for one in view.replicas.values() for peer in one.peers),
        }
        for address in found:
            replica = broker if len(found) == 1 else f"{broker} at {address}"
            if address in statuses:
                replica = label(statuses[address])
            # A broker that is in no pair reports no replica id. NAME/1 selects it too.
            is_single = len(found) == 1 and view.silent.get(address) == NO_PAIR
            if not replica_id or replica == wanted or (is_single and replica_id == "1"):
                replicas.append(
                    ReplicaResult(
                        replica=replica, address=address, is_paired=address in view.replicas
                    )
                )
    if not replicas:
        raise NobodyReached(
            f"found no running {wanted or 'broker'}; registered: {', '.join(known) or 'none'}",
            "on its host, broker-trio doctor --host says why it does not serve",
        )
    asked = await ask_each(
        {one.address: one.address for one in replicas}, cluster.admin.stores.report
    )
    return [_add_response(one, asked) for one in sorted(replicas, key=lambda one: one.replica)]


def _add_response(result: ReplicaResult, asked: Asked[str, IntegrityReport]) -> ReplicaResult:
    problem = asked.problems.get(result.address)
    if problem is None:
        return replace(result, report=asked.answers.get(result.address))
    if isinstance(problem, AccessRefused | NotAllowed):
        raise problem
    is_unable = is_foreign(problem)
    return replace(
        result, report=None, error=UNABLE if is_unable else str(problem), is_unable=is_unable
    )


async def verify_replicas(
    cluster: Cluster,
    replicas: Sequence[ReplicaResult],
    request: VerifyRequest,
    on_progress: Callable[[Mapping[str, PassProgress]], None] = lambda _passes: None,
) -> list[ReplicaResult]:
    """Have each replica verify its store, and return the results.

    `request.gives_up` applies only to the damage in the reports of `replicas`, which the operator
    has seen, and not to damage that this pass finds.
    """
    before = {one.address: one.report for one in replicas if one.report is not None}
    passes: dict[str, PassProgress] = {}

    async def verify(address: str) -> IntegrityReport:
        def note_progress(progress: PassProgress) -> None:
            passes[address] = progress
            on_progress(passes)

        shown = tuple(one.position for one in before[address].damaged if request.gives_up)
        own_request = replace(request, gives_up=bool(shown), gives_up_at=shown)
        report = await cluster.admin.stores.verify(address, own_request, note_progress)
        assert report.last is not None
        note_progress(report.last)
        return report

    asked = await ask_each({address: address for address in before}, verify)
    # One replica's comparison may have made the other repair a record after its own pass.
    later = await ask_each(
        {address: address for address in asked.answers}, cluster.admin.stores.report
    )
    for address, report in later.answers.items():
        asked.answers[address] = replace(report, last=asked.answers[address].last)
    results = []
    for replica in replicas:
        result = _add_response(replica, asked)
        if result.report is not None:
            known = before[result.address].findings
            result = replace(
                result, found=tuple(one for one in result.report.findings if one not in known)
            )
        results.append(result)
    return results


def describe_giving_up(replicas: Sequence[ReplicaResult]) -> str:
    """Return what would be lost, and where a copy may be; "" if no damage waits."""
    lines = []
    for one in replicas:
        if one.report is None or not one.report.damaged:
            continue
        lines.append(
            f"{one_line(one.label)} would give up at most {describe_amount(one.report.damaged)}:"
        )
        for finding in one.report.damaged:
            lines += [f"  {line}" for line in list_finding_lines(finding)]
        if one.is_paired:
            lines.append("The other replica may have a good copy: its store was not checked.")
        else:
            lines.append("There is no other replica, so only a backup may have them.")
    return "\n".join(lines)


def judge_replicas(replicas: Sequence[ReplicaResult], *, has_verified: bool) -> Failure | None:
    """Return the error with which the command ends, or None if all is well.

    Remaining damage and lost messages are a `Failure`. After a pass (`has_verified`) only the
    losses of that pass count, and otherwise those of the last 24 hours. Without either, the result
    is `OutcomeUnknown` if a replica gave no report, or its pass could not ask the other replica.
    """
    describe = describe_remaining_damage if has_verified else describe_damage
    problems = []
    doubts = []
    for one in replicas:
        if one.report is None:
            doubts.append(
                f"{one.label} was not verified" if has_verified else f"{one.label} gave no report"
            )
            continue
        if lost := [finding for finding in one.found if finding.outcome == "lost"]:
            problems.append(f"{one.label} has lost {describe_amount(lost)}")
        if problem := describe(one.report):
            problems.append(f"{one.label} {problem}")
        if has_verified and one.report.last is not None and one.report.last.compare_problem:
            doubts.append(f"{one.label} was not fully compared with the other replica")
    if problems:
        remains = any(one.report and describe_remaining_damage(one.report) for one in replicas)
        runbook = "StoreCorruption" if remains else "StoreLostMessages"
        return Failure(one_line("; ".join(problems)), f"broker-trio runbook {runbook}")
    if doubts:
        return OutcomeUnknown(one_line("; ".join(doubts)), "broker-trio doctor")
    return None
