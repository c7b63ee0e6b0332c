"""Plants bugs in filters, replies and traces, which their scenarios must find."""

from unittest.mock import AsyncMock

import pytest

from broker_trio.broker.consume.held_pulls import HeldPulls
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.consume.sql_filters import SqlFilters
from broker_trio.broker.consume.tag_reads import TagReads
from broker_trio.broker.produce import quotas
from broker_trio.broker.produce.quotas import Quotas
from broker_trio.broker.produce.replies import ReplyRelay
from broker_trio.client.consume.queues.delivered import Outcome, Verdict
from broker_trio.client.replies import Requester
from broker_trio.client.trace_writer import TraceWriter
from broker_trio.model.sql import terms
from broker_trio.store.log.reader import StoreReader
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.catalogue import run

pytestmark = pytest.mark.medium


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


def a_held_pull_keeps_its_old_filter(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Sessions, "revision", lambda *_: 0)
    patch.setattr(HeldPulls, "wake_session", lambda *_: None)
    patch.setattr(TagReads, "is_still_unsorted", lambda *_: True)


def a_reply_goes_to_the_oldest_request(patch: pytest.MonkeyPatch) -> None:
    arrived = Requester._accept_reply

    def mixed_up(requester, address, command):
        command.ext["properties"] += f"CORRELATION_ID\x01{next(iter(requester._open), '')}"
        return arrived(requester, address, command)

    patch.setattr(Requester, "_accept_reply", mixed_up)


def a_reply_is_confirmed_and_not_pushed(patch: pytest.MonkeyPatch) -> None:
    async def push(*arguments):
        return arguments[-1]

    patch.setattr(ReplyRelay, "_push_reply", push)


def replies_go_to_the_first_connection(patch: pytest.MonkeyPatch) -> None:
    find, first = Sessions.producer_session, {}
    patch.setattr(Sessions, "producer_session", lambda s, key: first.setdefault(key, find(s, key)))


def closing_forgets_the_last_steps(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(TraceWriter, "close", AsyncMock())


def a_failure_is_traced_as_handled(patch: pytest.MonkeyPatch) -> None:
    settled, good = TraceWriter.settled, Outcome(Verdict.ACKNOWLEDGED)
    patch.setattr(TraceWriter, "settled", lambda writer, step, _: settled(writer, step, good))


BUGS = [
    (null_counts_as_false, "sql_filters", "I31.* pass"),
    (a_full_pull_skips_the_rest, "sql_filters", "I31.*did not come"),
    (a_match_wakes_nobody, "sql_filters", "I31.*did not come"),
    (a_held_pull_keeps_its_old_filter, "sql_filters", "I31.*changed its filter"),
    (a_reply_goes_to_the_oldest_request, "replies", "I32.*wrong reply"),
    (a_reply_is_confirmed_and_not_pushed, "replies", "I32.*confirmed reply"),
    (replies_go_to_the_first_connection, "replies", "I32.*-1.*without a fault"),
    (closing_forgets_the_last_steps, "traces", "I33.*missing"),
    (a_failure_is_traced_as_handled, "traces", "I33.*did not happen"),
]


@pytest.mark.parametrize("where", ["", pytest.param("pair_", marks=pytest.mark.slow)])
@pytest.mark.parametrize(("bug", "scenario", "message"), BUGS)
def test_a_planted_bug_is_found(monkeypatch, bug, scenario: str, message: str, where: str) -> None:
    """One of the first seeds ends with the violation that describes the bug."""
    bug(monkeypatch)
    with pytest.raises((Violation, ExceptionGroup)) as caught:  # noqa: PT012
        for seed in range(4):
            run(where + scenario, seed)
    if caught.type is Violation:
        caught.match(message)
    else:
        assert caught.group_contains(Violation, match=message)


def a_batch_counts_once(patch: pytest.MonkeyPatch) -> None:
    charge = Quotas.charge
    patch.setattr(Quotas, "charge", lambda *given: charge(*given[:3], 1, given[4]))


def refusals_are_not_delayed(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(quotas, "DELAY_S", (0.001, 0.001))


@pytest.mark.parametrize(
    ("bug", "message"), [(a_batch_counts_once, "quota"), (refusals_are_not_delayed, "do not slow")]
)
def test_a_planted_bug_of_quotas_is_found(monkeypatch, bug, message: str) -> None:
    bug(monkeypatch)
    with pytest.raises((Violation, ExceptionGroup)) as caught:
        run("quotas", 0)
    assert ExceptionGroup("", [caught.value]).subgroup(
        lambda error: isinstance(error, Violation) and message in str(error)
    )
