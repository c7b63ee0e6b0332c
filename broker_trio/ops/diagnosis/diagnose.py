"""Finds out why a consumer group gets no messages: gathers the facts, and has them judged.

`group why` diagnoses one group, and `doctor` the groups of a cluster that are furthest behind.
`Gathering` asks the servers, and `judge` turns their responses into a `Diagnosis`: a list of
causes, each with a command to run next. `target` supplies the connection options that are added to
these commands.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from broker_trio.client.admin.asking import Asked, ask_each
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.fixed_brokers import with_fixed_brokers
from broker_trio.client.admin.groups import is_hidden
from broker_trio.client.admin.offsets import Lag
from broker_trio.client.admin.partial import allow_partial
from broker_trio.client.errors import ClientError
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.run import ClusterTarget
from broker_trio.ops.diagnosis.causes import Diagnosis
from broker_trio.ops.diagnosis.facts import OBSERVE_S, STUCK_S, GroupFacts
from broker_trio.ops.diagnosis.gather import Gathering
from broker_trio.ops.diagnosis.judge import judge
from broker_trio.ops.text import now_ms

WORST_MAX: Final = 20


async def diagnose(
    cluster: Cluster,
    target: ClusterTarget,
    group: str,
    *,
    observe_s: float = OBSERVE_S,
    stuck_s: float = STUCK_S,
    wall_ms: Callable[[], int] = now_ms,
) -> Diagnosis:
    """Why the group gets no messages. A queue is stuck after `stuck_s` without progress.

    Where a broker does not report that time, the offsets are read twice, `observe_s` apart.
    Raises `NoSuchGroup` if nothing is known about the group, and other `ClientError`s.
    """
    facts = GroupFacts(group, wall_ms(), stuck_s)
    gathering = Gathering(cluster, facts, observe_s)
    with allow_partial() as omissions:  # A diagnosis is wanted most when a broker is missed.
        await gathering.run()
    facts.missed_brokers = omissions.brokers
    facts.unchecked += [one.text for one in omissions if one.kind != "broker"]
    found = judge(facts)
    # No master has the group. That is an error only if no other cause explains it.
    if gathering.unknown is not None and not found.problem_count:
        raise gathering.unknown
    causes = (one._replace(advice=next_command(one.advice, target)) for one in found.causes)
    return found._replace(causes=tuple(causes))


async def diagnose_each(
    cluster: Cluster, target: ClusterTarget, groups: Sequence[str]
) -> Asked[str, Diagnosis]:
    """Diagnose several groups at once. Raises `ClientError` if no diagnosis succeeds."""
    if not groups:
        return Asked({}, {})
    fixed = await with_fixed_brokers(cluster)
    asked = await ask_each({name: name for name in groups}, partial(diagnose, fixed, target))
    asked.require_any()
    return asked


async def diagnose_worst(
    cluster: Cluster, target: ClusterTarget, *, count: int = WORST_MAX
) -> tuple[list[Diagnosis], int]:
    """Diagnose up to `count` lagging groups. Also return how many others were not diagnosed.

    Stuck groups come first, then those with the most lag. Raises `ClientError`, also if a master
    does not respond, because each diagnosis would wait for it.
    """
    with allow_partial() as omissions:
        lags = await cluster.admin.offsets.everything(times="none")
    require_all_brokers(omissions.brokers)
    behind = [lag for lag in lags.values() if lag.messages and not is_hidden(lag.group)]
    names = [lag.group for lag in sorted(behind, key=urgency, reverse=True)]
    found = list((await diagnose_each(cluster, target, names[:count])).answers.values())
    return found, len(names) - len(found)


def require_all_brokers(missed: Mapping[str, object]) -> None:
    for name, problem in missed.items():
        raise ClientError(f"no response from {name}: {problem}")


def urgency(lag: Lag) -> tuple[bool, bool, int]:
    """Return a sort key: stuck on a fetched message, then stuck at all, then the lag.

    A fetched message suggests that the group has a member, and is not just abandoned.
    """
    stuck = [one for one in lag.queues.values() if (one.stalled_ms or 0) >= STUCK_S * 1_000]
    return any(one.pull_offset > one.consumer_offset for one in stuck), bool(stuck), lag.messages
