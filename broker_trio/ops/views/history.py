"""Adds up the brokers' rates and lag of the last hour, for the cluster, a topic or a group."""

from typing import NamedTuple

from broker_trio.client.admin.accounts.accounts import is_foreign
from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import ClientError
from broker_trio.model.codes import RequestCode
from broker_trio.wire.bodies.route import ClusterInfo
from broker_trio.wire.history import (
    MINUTES,
    BrokerHistory,
    HistoryRequestHeader,
    MinuteFigures,
    Subject,
    decode_history,
)


class ClusterMinute(NamedTuple):
    """The sum of one minute, or None if no broker has it, and the brokers that it lacks."""

    figures: MinuteFigures | None
    lacks: list[str]


class ClusterHistory(NamedTuple):
    """The last hour's figures, added up over the brokers.

    `minutes` begins with the oldest. `problems` has the brokers that gave none, and why.
    """

    minutes: list[ClusterMinute]
    problems: dict[str, str]


async def read_history(
    cluster: Cluster, info: ClusterInfo, kind: Subject, name: str = ""
) -> ClusterHistory:
    """Ask every broker that `info` lists."""
    header = HistoryRequestHeader(kind=kind, name=name)

    async def ask_replica(address: str) -> BrokerHistory:
        return decode_history((await cluster.calls.ask(address, RequestCode.HISTORY, header)).body)

    async def ask_broker(addresses: list[str]) -> BrokerHistory:
        """Read a broker's history, filling its master's missing minutes from its slaves."""
        first = await ask_replica(addresses[0])
        if not first.is_known or None not in first.minutes:
            return first
        others = await ask_each({address: address for address in addresses[1:]}, ask_replica)
        replicas = [first, *others.answers.values()]
        return BrokerHistory(
            is_known=True, minutes=[_find_minute(replicas, ago) for ago in range(MINUTES)]
        )

    brokers = {
        broker: [address for _, address in sorted(data.broker_addrs.items())]  # the master first
        for broker, data in sorted(info.broker_addr_table.items())
        if data.broker_addrs
    }
    asked = await ask_each(brokers, ask_broker)
    known = {broker: history for broker, history in asked.answers.items() if history.is_known}
    minutes = [_add_up(known, ago, list(asked.problems)) for ago in reversed(range(MINUTES))]
    return ClusterHistory(minutes, {key: _explain(why) for key, why in asked.problems.items()})


def _find_minute(replicas: list[BrokerHistory], ago: int) -> MinuteFigures | None:
    """The figures of the first replica that has this minute."""
    for history in replicas:
        if ago < len(history.minutes) and history.minutes[ago] is not None:
            return history.minutes[ago]
    return None


def _add_up(brokers: dict[str, BrokerHistory], ago: int, silent: list[str]) -> ClusterMinute:
    total: MinuteFigures | None = None
    lacks = list(silent)
    for broker, history in brokers.items():
        figures = _find_minute([history], ago)
        if figures is None:
            lacks.append(broker)
        else:
            total = figures if total is None else total.plus(figures)
    return ClusterMinute(total, sorted(lacks))


def _explain(problem: ClientError) -> str:
    if is_foreign(problem):
        return "Apache's brokers record no history"
    return str(problem)
