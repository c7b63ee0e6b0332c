"""No history of three replicas loses an acknowledged message, and each rule is needed for that.

A is the master, B its slave and C the learner. These histories lose sends without a rule of
docs/internals/failover-rules.md:

17  A and C are cut off from B and most nameservers. C confirms the record {A, C}, and they
    acknowledge sends. B takes over, and lacks them.
18  C takes A's proposal {A, C} as established. A abandons it, restores B, and acknowledges sends.
    C takes over, and lacks them.
19  C is promoted with an accepted loss, and acknowledges sends. A and B return, agree on a higher
    epoch, and C drops those sends.
"""

from dataclasses import replace

import pytest

from broker_trio.broker.pair.machine import EpochMembers, EpochRequest, Machine, Timing
from broker_trio.model import pair
from tests.unit.broker.pair.bugs import AnyNameserver, BuildsOnProposal, EstablishesAnything
from tests.unit.broker.pair.epochs_model import LOST, ONE_COPY, STUCK, Rules, search

SETTINGS = {
    "failovers": Rules(),
    "alone refuses": Rules(may_degrade=False),
    "accepted loss": Rules(may_force=True),
    "emptied disks": Rules(may_empty_disks=True),
    "one nameserver": Rules(nameservers=1),
    "two nameservers": Rules(nameservers=2),
}
SHORT_EPOCHS = dict.fromkeys(SETTINGS, 3) | {"accepted loss": 4}
LONG_EPOCHS = dict.fromkeys(SETTINGS, 6) | {"accepted loss": 5}


@pytest.mark.medium
@pytest.mark.parametrize("name", SETTINGS)
def test_no_short_history_breaks_a_promise(name):
    result = search(SETTINGS[name], SHORT_EPOCHS[name])
    assert not result.problem, result
    assert result.states > 500


@pytest.mark.slow
@pytest.mark.parametrize("name", SETTINGS)
def test_no_long_history_breaks_a_promise(name):
    result = search(SETTINGS[name], LONG_EPOCHS[name])
    assert not result.problem, result
    assert result.states > 10_000


class AnnouncesToNewMember(Machine):
    """Without rule 18."""

    def may_announce_to_replicas(self):
        return self.may_announce()


class SwapsMembers(AnnouncesToNewMember):
    """Without rule 17 either: one record replaces the slave, and the learner confirms it."""

    def may_restore(self, follower, *, copies):
        return True


class DropsToOneCopy(Machine):
    def _choose_membership(self, request):
        if request.purpose == "drop":
            return EpochMembers((self.store_id,), min_copies=1)
        return super()._choose_membership(request)


class ForcesWithoutLeap(Machine):
    def _next_epoch(self, request):
        return super()._next_epoch(EpochRequest("promote", request.above))


class FollowsLeap(Machine):
    """Outbids a forced record of which it has only heard the counter."""

    def _check_request(self, request):
        super()._check_request(request._replace(above=0))


class CountsLearner(Machine):
    def may_ack(self, epoch):
        return True

    def counted(self, store_id):
        return self.is_master


FORCE = Rules(may_force=True)
WEAKENED = {
    "3: no record builds on a proposal": (Rules(BuildsOnProposal), LOST),
    "4: a lease needs a majority": (Rules(AnyNameserver), LOST),
    "6: a learner's copy does not count": (Rules(CountsLearner), LOST),
    "11: a new member needs the log": (Rules(EstablishesAnything), LOST),
    "17: two records": (Rules(SwapsMembers), LOST),
    "17: nothing is acknowledged between": (Rules(DropsToOneCopy, may_degrade=False), ONE_COPY),
    "18: a new member is told last": (Rules(AnnouncesToNewMember), LOST),
    "19: a forced record leaps": (replace(FORCE, machine=ForcesWithoutLeap), LOST),
    "19: no other record does": (replace(FORCE, machine=FollowsLeap), LOST),
}
NEEDS_FIVE_EPOCHS = {"18: a new member is told last"}


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(
            name, marks=pytest.mark.slow if name in NEEDS_FIVE_EPOCHS else pytest.mark.medium
        )
        for name in WEAKENED
    ],
)
def test_a_weakened_rule_breaks_a_promise(name):
    rules, problem = WEAKENED[name]
    assert search(rules, 5 if name in NEEDS_FIVE_EPOCHS else 4).problem == problem


@pytest.mark.medium
def test_without_the_floor_a_dropped_slave_takes_over(monkeypatch):
    monkeypatch.setattr(pair, "meets_floor", lambda record, held: True)
    assert search(Rules(), epochs_max=2).problem == LOST


@pytest.mark.medium
def test_a_master_that_may_not_outbid_its_own_proposal_gets_stuck(monkeypatch):
    monkeypatch.setattr(pair, "meets_floor", lambda record, held: record.prev >= held.floor)
    assert search(Rules(), epochs_max=4).problem == STUCK


def test_dropping_the_slave_raises_the_floor_above_its_epoch():
    """Rule 17. The dropped slave could otherwise lead, although it lacks later messages."""
    master, slave = "a" * 32, "b" * 32
    epoch = pair.Epoch(1, master)
    both = pair.EpochRecord(
        epoch=epoch, members=(master, slave), min=2, floor=epoch, prev=pair.NO_EPOCH, start=0
    )
    state = pair.DurableState(store_id=master, established=both, promised=epoch)
    machine = Machine(state, Timing(), ("nameserver",), has_learner=True)
    machine.must_renew = False
    dropped = machine.propose(EpochRequest("drop", above=1), log_end=0)
    assert dropped.floor == dropped.epoch > epoch


def test_one_record_for_a_replacement_loses_a_message_in_the_dangerous_cut():
    """The master has the learner on its side, and the slave has most nameservers."""
    assert search(Rules(SwapsMembers), epochs_max=2).history == (
        "a: restore c; c copies and establishes; in force; SEND_OK; 0 nameservers accept",
        "b: promote; in force; 2 nameservers accept",
    )
