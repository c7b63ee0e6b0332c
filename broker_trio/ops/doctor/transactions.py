"""Reports for `doctor` the producer groups whose transactions wait for an operator.

A broker keeps a transactional message from consumers until a producer of its group decides it
(broker/transactions/). Nothing happens by itself if no producer responds to the broker's checks, or
if the broker has given up asking. checkup.py calls `transaction_findings`.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.partial import allow_partial
from broker_trio.client.errors import ClientError
from broker_trio.model.plurals import counted
from broker_trio.ops.diagnosis.causes import command
from broker_trio.ops.doctor.findings import Finding
from broker_trio.ops.text import one_line, span_text
from broker_trio.wire.headers.transaction import UndecidedTransaction, UndecidedTransactions

CHECK: Final = "transactions"
GROUPS_MAX: Final = 10  # Producers choose their group's name freely.


async def transaction_findings(cluster: Cluster) -> list[Finding]:
    """Judge the lists of the masters that have one. Other checks report a silent server."""
    with suppress(ClientError), allow_partial():
        asked = await cluster.admin.transactions.undecided()
        return list(judge_transactions(asked.answers.values()))
    return []


def judge_transactions(lists: Iterable[UndecidedTransactions]) -> Iterator[Finding]:
    """Warn of the groups with the most such transactions."""
    unserved = defaultdict[str, list[UndecidedTransaction]](list)
    given_up = defaultdict[str, list[UndecidedTransaction]](list)
    at_least = ""
    for listed in lists:
        if listed.is_cut:
            at_least = "at least "
        for one in listed.transactions:
            if one.given_up:
                given_up[one.producer_group].append(one)
            elif one.unanswered > 1:  # The response to the last check may still be on its way.
                unserved[one.producer_group].append(one)
    for group in _largest(unserved):
        text = (
            f"{at_least}{_describe(unserved[group])}; no producer of this group responds to "
            "checks: start one that does"
        )
        advice = command("transaction", "list", f"--group={group}")
        yield Finding("warn", CHECK, one_line(group), text, one_line(advice))
    for group in _largest(given_up):
        text = f"{_describe(given_up[group])}; given up, because its producers did not know"
        advice = command("transaction", "resume", group)
        yield Finding("warn", CHECK, one_line(group), text, one_line(advice))


def _largest(by_group: dict[str, list[UndecidedTransaction]]) -> list[str]:
    return sorted(by_group, key=lambda group: -len(by_group[group]))[:GROUPS_MAX]


def _describe(transactions: list[UndecidedTransaction]) -> str:
    age = span_text(max(one.age_ms for one in transactions) / 1_000)
    return f"{counted(len(transactions), 'message')} not delivered, for up to {age}"
