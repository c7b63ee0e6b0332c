"""Finds the consumer groups that need attention, for `status`.

A diagnosis (`group why`) takes a dozen requests, and the overview one for all groups. So each group
with lag or dead letters is first judged by its row of the overview:

    its row shows                      it is diagnosed              otherwise it counts as
    a problem, such as no member       among the `EXPLAINED_MAX`    having that problem
    that it keeps up                   among the `GROUPS_MAX`       consuming
    neither                            likewise, and before these   not checked
"""

from typing import Final, NamedTuple

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.partial import allow_partial, report
from broker_trio.model.plurals import counted
from broker_trio.ops.connection.target import ClusterTarget
from broker_trio.ops.diagnosis.causes import CauseKind, Diagnosis
from broker_trio.ops.diagnosis.diagnose import diagnose_each, require_all_brokers
from broker_trio.ops.diagnosis.facts import BEHIND_S, STUCK_S
from broker_trio.ops.diagnosis.judge import NOBODY_ONLINE, SUBSCRIPTIONS_DIFFER
from broker_trio.ops.status.answer import GroupStatus
from broker_trio.ops.views.overview import group_rows
from broker_trio.wire.overview import GroupRow

GROUPS_MAX: Final = 100  # whose rows show no problem
EXPLAINED_MAX: Final = 10  # whose rows show one, for which a diagnosis may find a deeper cause


class CheckedGroups(NamedTuple):
    """The groups with a problem, the worst first, and the number of those that were not checked."""

    troubled: tuple[GroupStatus, ...]
    unchecked: int


async def check_groups(cluster: Cluster, target: ClusterTarget) -> CheckedGroups:
    """Raises `ClientError`, also if a master is missed, because only it knows all members."""
    require_all_brokers((await cluster.admin.brokers.expected(needs_master=True)).missing)
    with allow_partial() as omissions:
        rows = (await group_rows(cluster)).rows
    require_all_brokers(omissions.brokers)
    report(*omissions)
    waiting = sorted((one for one in rows if one.lag or one.dead_waiting), key=_rank, reverse=True)
    evident = {row.name: found for row in waiting if (found := _judge_row(row))}
    others = sorted((row for row in waiting if row.name not in evident), key=_keeps_up)
    chosen = [*(row.name for row in others[:GROUPS_MAX]), *list(evident)[:EXPLAINED_MAX]]
    diagnoses = (await diagnose_each(cluster, target, chosen)).answers
    verdicts = evident | {name: _summarize(one) for name, one in diagnoses.items()}
    return CheckedGroups(
        tuple(found for row in waiting if (found := verdicts.get(row.name))),
        sum(row.name not in verdicts and not _keeps_up(row) for row in others),
    )


def _rank(row: GroupRow) -> tuple[bool, int]:
    return (row.stalled_s or 0) >= STUCK_S, row.lag


def _keeps_up(row: GroupRow) -> bool:
    """Whether members consume fast enough, no queue is stuck, and no popped message has failed."""
    is_moving = row.stalled_s is not None and row.stalled_s < STUCK_S
    is_fast = row.lag <= row.out_per_s * BEHIND_S
    return bool(row.members) and is_moving and is_fast and not row.retrying


def _judge_row(row: GroupRow) -> GroupStatus | None:
    cause: CauseKind
    if row.is_paused:
        cause, text = "paused", "the group is paused on at least one broker"
    elif row.disagrees:
        cause, text = "subscriptions_differ", SUBSCRIPTIONS_DIFFER
    # Behind Apache's proxy, only its deliveries show that a group has a consumer.
    elif row.lag and not (row.members or row.out_per_s):
        cause, text = "nobody_online", NOBODY_ONLINE
    elif row.dead_waiting:
        cause, text = "dead_letters", f"the group has {counted(row.dead_waiting, 'dead letter')}"
    else:
        return None
    return GroupStatus(name=row.name, lag=row.lag, members=row.members, cause=cause, text=text)


def _summarize(diagnosis: Diagnosis) -> GroupStatus | None:
    if not diagnosis.problem_count:
        return None
    first = diagnosis.causes[0]
    return GroupStatus(
        name=diagnosis.group,
        lag=diagnosis.lag,
        members=diagnosis.members,
        cause=first.kind,
        text=first.text,
    )
