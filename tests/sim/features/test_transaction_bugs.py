"""Plants bugs in transactions, each of which a scenario finds within a few seeds."""

import pytest

from broker_trio.broker.transactions import history
from broker_trio.broker.transactions.checks import TransactionChecks
from broker_trio.broker.transactions.records import GIVEN_UP, HALVES
from broker_trio.broker.transactions.table import ClosedOffsets, OpenTransactions
from broker_trio.broker.transactions.writer import TransactionWriter
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.catalogue import run


def trusts_op_records_alone(patch):
    """A commit whose op record was lost is checked again, as in Apache's broker."""
    fate_of = history.fate_of

    def without_commits(offset, found, is_closed):
        if not isinstance(getattr(is_closed, "__self__", None), ClosedOffsets):
            return fate_of(offset, found, is_closed)
        return fate_of(offset, [one for one in found if one.topic in {HALVES, GIVEN_UP}], is_closed)

    patch.setattr(history, "fate_of", without_commits)


def keeps_rollbacks_in_memory(patch):
    """A rollback is acknowledged without its op record."""
    patch.setattr(TransactionWriter, "roll_back", lambda self, one: self.table.remove(one))


def passes_open_transactions(patch):
    """An op record says that no earlier half message is needed."""
    patch.setattr(OpenTransactions, "open_from", lambda _self: None)


def counts_unanswered_checks(patch):
    """Each check counts, also one that reaches nobody, as in Apache's broker."""
    begin_check = TransactionChecks._begin_check

    def begin_and_count(checks, one):
        begin_check(checks, one)
        one.note_unknown()

    patch.setattr(TransactionChecks, "_begin_check", begin_and_count)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "scenario", "found"),
    [
        (trusts_op_records_alone, "transactions", "delivered (twice|after a rollback)"),
        (trusts_op_records_alone, "pair_transactions", "delivered (twice|after a rollback)"),
        (keeps_rollbacks_in_memory, "transactions", "delivered after a rollback"),
        (passes_open_transactions, "pair_transactions", "forgotten"),
        (counts_unanswered_checks, "pair_transactions", "given up unasked"),
    ],
)
def test_planted_bug_is_found(bug, scenario, found, monkeypatch):
    """The search ends at the first seed that fails."""
    bug(monkeypatch)
    with pytest.raises(Violation, match=f"I28: {found}"):
        _ = [run(scenario, seed) for seed in range(60)]
