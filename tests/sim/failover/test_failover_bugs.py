"""Plants bugs in automatic failover, each of which a scenario finds within 40 seeds."""

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from broker_trio.broker.address.holding import AddressGrant
from broker_trio.broker.failover import rules
from broker_trio.broker.failover.autopilot import Autopilot
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.model.pair import MemberStatus
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.sim.network import SimListener
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.catalogue import run


def takes_over_without_a_majority(patch: pytest.MonkeyPatch) -> None:
    """One nameserver that misses the master is enough."""
    patch.setattr(rules, "majority", lambda _count: 1)


def takes_over_despite_its_lag(patch: pytest.MonkeyPatch) -> None:
    """The slave of an asynchronous pair ignores the limit."""
    patch.setattr(rules, "against_lag", lambda _now: "")


def degrades_unheard(patch: pytest.MonkeyPatch) -> None:
    """A master degrades without asking whether the nameservers confirm it."""
    patch.setattr(Autopilot, "_is_confirmed", lambda _self, _now: True)


def keeps_the_address_too_long(patch: pytest.MonkeyPatch) -> None:
    """The address stays as long as the lease, although the slave does not wait for that."""
    answered = AddressGrant.answered

    def by_lease(self: AddressGrant, asked_at: float, status: MemberStatus) -> None:
        answered(self, asked_at, replace(status, failover=None))

    patch.setattr(AddressGrant, "answered", by_lease)


def leaves_an_action_lying(patch: pytest.MonkeyPatch) -> None:
    """After a restart a proposed failover waits for a person, as in a manual pair."""
    create = Autopilot.__init__

    def forgetful(self: Autopilot, replica: PairReplica, *args: Any, **seams: Any) -> None:
        telling = replica.announces_proposal
        create(self, replica, *args, **seams)
        replica.announces_proposal = telling

    patch.setattr(Autopilot, "__init__", forgetful)


def degrades_behind_a_firewall(patch: pytest.MonkeyPatch) -> None:
    """A master does not wait for the failover, and so bars its slave."""
    patch.setattr(rules, "against_harming", lambda _situation: "")
    patch.setattr(rules, "is_behind", lambda _situation: False)


def blames_a_backlog(patch: pytest.MonkeyPatch) -> None:
    """A master does not report that it accepts too slowly."""
    patch.setattr(SimListener, "is_backlogged", lambda _self: False)


def yields_without_evidence(patch: pytest.MonkeyPatch) -> None:
    """A slave that the nameservers never reached waits, although they never reached its master."""
    patch.setattr(rules, "_rival_able_s", lambda _situation: 0.0)


def names_no_master(patch: pytest.MonkeyPatch) -> None:
    """A nameserver that hears only the slave has no route to the master."""
    patch.setattr(RouteTable, "with_named_master", lambda _self, broker: broker)


def hides_a_cut(patch: pytest.MonkeyPatch) -> None:
    """A slave that could not take over raises no ticket."""
    patch.setattr(rules, "is_cut_off", lambda _situation: False)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "scenario", "seed", "found"),
    [
        (takes_over_without_a_majority, "pair_auto_courses", 6, "I22: b1 takes over"),
        (takes_over_despite_its_lag, "pair_auto_variants", 4, "I22: b1 acted for"),
        (degrades_unheard, "pair_auto_faults", 2, "I22: b0 degrades"),
        (keeps_the_address_too_long, "pair_auto_faults", 2, "I23: b0 keeps the address"),
        (leaves_an_action_lying, "pair_auto_courses", 15, "I21: "),
        (degrades_behind_a_firewall, "pair_auto_unreachable", 0, "I22: b0 degrades"),
        (blames_a_backlog, "pair_auto_unreachable", 15, "I22: b1 takes over"),
        (yields_without_evidence, "pair_auto_unreachable", 21, "I21: no failover"),
        (names_no_master, "pair_auto_cuts", 8, "I21: .* its route has no master"),
        (hides_a_cut, "pair_auto_cuts", 1, "I61: the ticket is False"),
    ],
)
def test_planted_bug_is_found(
    bug: Callable[[pytest.MonkeyPatch], None],
    scenario: str,
    seed: int,
    found: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The seed chooses the play that needs the broken rule, so no luck is involved."""
    bug(monkeypatch)
    with pytest.raises(Violation, match=found):
        run(scenario, seed)
