"""No change of the list of nameservers loses a message, and each condition is needed for that.

M is the master and S its slave. The list goes from {A, B, C} over {A, B} to {A, B, D}. Each
condition is followed by what happens without it:

1. The lists are adjacent. M jumps to {A, B, D}, and degrades with B and D. S takes over with A
   and C.
2. A majority of the new list holds the record. M degrades with A and C. Both replicas take both
   steps, and S takes over with B and D.
3. The slave has reported an adjacent list. M takes both steps and S none. Then as in 1.
4. The others follow the master. S takes both steps and M none. M degrades with A and C, and S takes
   over with B and D.
5. Only a replica with an adjacent list is restored. S is dropped, misses both steps, and is
   restored. Then as in 1.

Counting a removed nameserver loses a message too.
"""

from itertools import combinations

import pytest

from broker_trio.broker.pair import list_rules
from broker_trio.broker.pair.machine import NEVER, Machine
from broker_trio.model.pair import majority
from broker_trio.namesrv.pairs.epoch_table import EpochTable
from tests.unit.broker.pair.epochs_model import LOST, Rules
from tests.unit.broker.pair.lists_model import ListSearch, search_lists

REMOVE_FIRST = ("ABC", "AB", "ABD")
PLANS = {
    "remove first": REMOVE_FIRST,
    "add first": ("ABC", "ABCD", "ABD"),
    "one to three": ("A", "AB", "ABC"),
    "three to one": ("ABC", "AB", "A"),
}
SOUND_STEP = list_rules.against_master_step


@pytest.mark.parametrize(
    ("name", "epochs"),
    [
        *(pytest.param(name, 3, marks=pytest.mark.medium) for name in PLANS),
        *(pytest.param(name, 4, marks=pytest.mark.slow) for name in ("remove first", "add first")),
    ],
)
def test_no_history_with_changing_lists_loses_a_message(name, epochs):
    search = ListSearch(PLANS[name], Rules())
    result = search.run(epochs)
    assert not result.problem, result
    assert {(2, 2, 2), (2, 1, 0), (0, 2, 0)} <= search.list_reached_stages()


def leaves_its_record_behind(present, wanted, *, confirmers, peer_lists):
    return SOUND_STEP(present, wanted, confirmers=wanted, peer_lists=peer_lists)


def leaves_its_slave_behind(present, wanted, *, confirmers, peer_lists):
    return SOUND_STEP(present, wanted, confirmers=confirmers, peer_lists={})


def allows(*_):
    return ""


@pytest.mark.medium
@pytest.mark.parametrize(
    ("rule", "weakened"),
    [
        ("are_adjacent", lambda one, other: True),
        ("against_master_step", leaves_its_record_behind),
        ("against_master_step", leaves_its_slave_behind),
        ("against_following_step", allows),
    ],
)
def test_a_weakened_step_loses_a_message(rule, weakened, monkeypatch):
    monkeypatch.setattr(list_rules, rule, weakened)
    assert search_lists(REMOVE_FIRST, epochs_max=2).problem == LOST


@pytest.mark.slow
def test_restoring_a_replica_that_missed_two_steps_loses_a_message(monkeypatch):
    monkeypatch.setattr(list_rules, "against_restoring", allows)
    assert search_lists(REMOVE_FIRST, epochs_max=4).problem == LOST


class CountsRemovedNameserver(Machine):
    def _find_majority_time(self):
        times = sorted(self._nameserver_sent.values(), reverse=True)
        needed = majority(len(self.nameservers))
        return times[needed - 1] if len(times) >= needed else NEVER


@pytest.mark.medium
def test_counting_a_removed_nameserver_loses_a_message():
    assert search_lists(REMOVE_FIRST, 2, Rules(CountsRemovedNameserver)).problem == LOST


@pytest.mark.parametrize(
    ("present", "wanted", "confirmers", "reason"),
    [
        ("ABC", "AB", "AB", ""),
        ("AB", "A", "A", ""),
        ("ABC", "ABCD", "ABD", ""),
        ("ABC", "ABD", "ABCD", "one nameserver at a time"),
        ("ABC", "AB", "AC", "do not confirm it: B"),
        ("AB", "ABD", "AB", "D does not respond, or has not learnt"),
    ],
)
def test_a_step_waits_for_the_new_list_but_for_no_dead_nameserver(
    present, wanted, confirmers, reason
):
    found = list_rules.against_master_step(present, wanted, confirmers=confirmers, peer_lists={})
    assert reason in found
    assert bool(found) == bool(reason)


def test_a_replica_that_has_reported_no_list_is_not_taken_to_have_an_adjacent_one():
    assert list_rules.against_master_step("AB", "A", confirmers="A", peer_lists={"slave": ""})
    assert list_rules.against_restoring("A", "")


@pytest.mark.parametrize("listed", ["XAB", "XABCD", "XABCDEF"])
def test_what_a_nameserver_reads_of_an_odd_list_meets_each_majority_of_an_adjacent_one(listed):
    """Rule 24. X has lost its records, and was a part of the majority that accepted one."""
    others = listed[1:]
    needed = EpochTable(None, others=len(others), wait_until=0.0).needed
    for used in (listed, listed[:-1], f"{listed}N"):
        for accepters in combinations(used[1:], majority(len(used)) - 1):
            assert all(set(read) & set(accepters) for read in combinations(others, needed))
