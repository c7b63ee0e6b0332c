"""Plants bugs in SQL92 filters, which their scenarios must find, alone and in a pair."""

import pytest

from broker_trio.broker.consume.sql_filters import SqlFilters
from broker_trio.model.sql import terms
from broker_trio.sim.checkers.verdict import Violation
from broker_trio.sim.scenarios.catalogue import run
from broker_trio.store.log.reader import StoreReader


def null_counts_as_false(patch: pytest.MonkeyPatch) -> None:
    def negation(term):
        return term._replace(evaluate=lambda found: not term.evaluate(found))

    patch.setattr(terms, "negation", negation)


def a_full_pull_skips_the_rest(patch: pytest.MonkeyPatch) -> None:
    sift = StoreReader.sift_nowait

    def skipping(reader, sieve, _count, size):
        result = sift(reader, sieve, 4, size)
        result.next_begin_offset = result.max_offset
        return result

    patch.setattr(StoreReader, "sift_nowait", skipping)


def a_match_wakes_nobody(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(SqlFilters, "may_match", lambda *_: False)


BUGS = [
    (null_counts_as_false, "sql_filters", "I31.* pass"),
    (a_full_pull_skips_the_rest, "sql_filters", "I31.*did not come"),
    (a_match_wakes_nobody, "sql_filters", "I31.*did not come"),
]


@pytest.mark.parametrize("where", ["", pytest.param("pair_", marks=pytest.mark.slow)])
@pytest.mark.parametrize(("bug", "scenario", "said"), BUGS)
def test_a_planted_bug_is_found(monkeypatch, bug, scenario: str, said: str, where: str) -> None:
    """Seed 0, which kills the master, ends with the violation that describes the bug."""
    bug(monkeypatch)
    violation = pytest.RaisesExc(Violation, match=said)
    with pytest.RaisesGroup(violation, flatten_subgroups=True, allow_unwrapped=True):
        run(where + scenario, 0)
