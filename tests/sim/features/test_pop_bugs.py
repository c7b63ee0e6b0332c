"""Plants bugs in pop, which its scenarios must find."""

import pytest

from broker_trio.broker.pop import records, state
from broker_trio.broker.pop.dead_letters import PopDeadLetters
from broker_trio.broker.pop.follower import ReservationFollower
from broker_trio.broker.pop.journal import ReservationJournal
from broker_trio.broker.pop.table import ReservationTable
from broker_trio.broker.pop.taking import PopTaker
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.catalogue import run

pytestmark = pytest.mark.slow
SEEDS = 6


def a_record_moves_the_cursor_without_its_reservations(patch):
    apply = records.apply

    def without_reservations(table, record):
        for entry in record.entries:
            entry.reservations = []
        apply(table, record)

    patch.setattr(records, "apply", without_reservations)


def records_omit_acks(patch):
    apply = records.apply

    def without_acks(table, record):
        for entry in record.entries:
            entry.removed = []
        apply(table, record)

    patch.setattr(records, "apply", without_acks)
    patch.setattr(ReservationJournal, "commit_confirmed", lambda _: None)


def the_cursor_is_committed(patch):
    commit = ReservationJournal._commit
    patch.setattr(
        ReservationJournal, "_commit", lambda one, queue, _: commit(one, queue, queue.cursor)
    )


def a_dead_letter_is_not_stored(patch):
    patch.setattr(
        PopDeadLetters,
        "bury",
        lambda dead, queue, reservation, *_: dead._table.remove(queue, reservation[0]),
    )


def a_ready_reservation_wakes_nobody(patch):
    patch.setattr(state.PopState, "_wake", lambda *_: None)


def a_start_makes_all_reservations_ready(patch):
    lead = ReservationJournal._lead

    def impatient(journal):
        journal._table.set_clock(journal._table.now_ms() + 60_000)
        lead(journal)

    patch.setattr(ReservationJournal, "_lead", impatient)


def an_ordered_queue_ignores_its_reservations(patch):
    take = PopTaker._take_new

    def greedy(taker, batch, _queue):
        for queue in batch.queues:
            take(taker, batch, queue)

    patch.setattr(PopTaker, "_take_new", greedy)


def an_ordered_pop_is_answered_before_its_record(patch):
    patch.setattr(ReservationJournal, "write", lambda _: None)
    patch.setattr("broker_trio.broker.pop.journal.RECORD_S", 2.0)
    patch.setattr("broker_trio.broker.pop.journal.POLL_S", 2.0)
    patch.setattr("tests.simulator.checkers.popped.DURABLE_S", 3.0)
    patch.setattr(ReservationJournal, "_is_snapshot_due", lambda _: False)


def reservations_never_expire(patch):
    patch.setattr(ReservationTable, "_arm", lambda *_: None)
    patch.setattr("tests.simulator.checkers.popped.LATE_S", 1e9)


def a_slave_does_not_follow(patch):
    follow = ReservationFollower.follow

    async def only_a_master(follower):
        if follower._store.bound >= follower._store.log.max_offset and not follower.end:
            await follow(follower)
        follower.end = follower._store.queues.max_offset("rmq_sys_pop_leases", 0)

    patch.setattr(ReservationFollower, "follow", only_a_master)


BUGS = [
    (a_record_moves_the_cursor_without_its_reservations, "pop", "I39|I41"),
    (a_record_moves_the_cursor_without_its_reservations, "pair_pop", "I39|I41"),
    (records_omit_acks, "pop", "I40.*after its ack"),
    (the_cursor_is_committed, "pop", "I39.*is committed"),
    (a_dead_letter_is_not_stored, "pop", "I39.*has lost"),
    (a_ready_reservation_wakes_nobody, "pop", "I40.*late"),
    (a_start_makes_all_reservations_ready, "pop", "I40.*early|I41.*second consumer"),
    (an_ordered_queue_ignores_its_reservations, "pop", "I41"),
    (an_ordered_pop_is_answered_before_its_record, "pop", "I41.*second consumer"),
    (reservations_never_expire, "pop", "I39.*never came"),
    (a_slave_does_not_follow, "pair_pop", "I39|I40|I41"),
]


@pytest.mark.parametrize(("bug", "scenario", "message"), BUGS)
def test_planted_bug_is_found(monkeypatch, bug, scenario, message):
    """Some of these need a crash at the right moment, which one of the first seeds has."""
    bug(monkeypatch)
    with pytest.raises((Violation, ExceptionGroup)) as caught:  # noqa: PT012
        for seed in range(SEEDS):
            run(scenario, seed)
    if caught.type is Violation:
        caught.match(message)
    else:
        assert caught.group_contains(Violation, match=message)
