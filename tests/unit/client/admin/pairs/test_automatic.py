"""The verdict advises no command for what a pair does by itself, and each one that it needs."""

from typing import NamedTuple

import pytest
from msgspec.structs import replace

from broker_trio.client.admin.pairs.failover import FailoverOutcome, plan_failover
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView, kept_of
from broker_trio.model.pair import (
    AutomaticAction,
    Epoch,
    FailoverStatus,
    Fitness,
    HeardMaster,
    Hearing,
    PairState,
    ProbeReport,
    Reach,
    ReplicaSet,
    ReplicationLag,
    Risk,
    Vitals,
)
from tests.unit.client.admin.pairs.views import (
    ADDRESSES,
    ALONE,
    BOTH,
    A,
    B,
    followed_master,
    record,
    replica,
    view,
)

MASTER, SLAVE, DETACHED = PairState.MASTER, PairState.SLAVE, PairState.DETACHED
ACTIVE = FailoverStatus(peer_is_auto=True, may_degrade=True, fitness=Fitness.ABLE, obstacle="soon")
BEHIND = (ReplicationLag(replica_id=2, bytes=9_000, messages=9, ms=9_000),)
TAKEOVER = replace(record(4, B, A), prev=BOTH.epoch)
TOOK_OVER = (AutomaticAction("takeover", "master_dead", 4, 0),)
SLAVE_WITH_A_PROMISE = replace(
    replica(2, DETACHED), kept=replace(kept_of(replica(2, DETACHED)), promised=Epoch(4, B))
)
PORT_CLOSED = {
    "hearing": Hearing(60_000, {A: HeardMaster(100, -1, Vitals())}),
    "probes": ProbeReport(
        master=Reach(address=ADDRESSES[1], was_reached=True, failing_ms=2_000),
        slave=Reach(address=ADDRESSES[2], was_reached=True),
    ),
}


class Case(NamedTuple):
    """Replica `actor` `would` act by itself. Otherwise a person must run `command`."""

    seen: PairView
    actor: int
    would: str
    command: str

    def with_failover(self, failover: FailoverStatus | None) -> PairView:
        address = ADDRESSES[self.actor]
        if failover is not None:
            failover = replace(failover, would=self.would)
        actor = replace(self.seen.replicas[address], failover=failover)
        return self.seen._replace(replicas=self.seen.replicas | {address: actor})


CASES = {
    "idle after a failover": Case(
        view(replica(2, MASTER, TAKEOVER), held=TAKEOVER), 2, "degrade", "degrade"
    ),
    "slave cut off": Case(view(replica(1, MASTER), replica(2, DETACHED)), 1, "degrade", "degrade"),
    "slave far behind": Case(
        view(replica(1, MASTER, follower=B, slaves=BEHIND), replica(2, SLAVE)),
        1, "degrade", "degrade",
    ),
    "master down": Case(view(replica(2, DETACHED)), 2, "takeover", "promote"),
    "master's port closed": Case(
        view(replica(2, DETACHED), **PORT_CLOSED), 2, "takeover", "promote"
    ),
    "failover under way": Case(
        view(replica(2, PairState.PROPOSING, proposed=TAKEOVER)), 2, "takeover", "promote"
    ),
    "degrade under way": Case(
        view(replica(1, PairState.PROPOSING, proposed=replace(record(4, A), prev=BOTH.epoch))),
        1, "renew", "degrade",
    ),
    "higher epoch left behind": Case(
        view(replica(1, MASTER), SLAVE_WITH_A_PROMISE), 1, "renew", "promote"
    ),
}  # fmt: skip
INACTIVE = {
    "manual": None,
    "manual peer": replace(ACTIVE, peer_is_auto=False),
    "paused": replace(ACTIVE, paused_ms=60_000),
    "cut off": replace(ACTIVE, is_cut_off=True),
    "hanging disk": replace(ACTIVE, fitness=Fitness.NO_DISK),
}
each_case = pytest.mark.parametrize("case", CASES.values(), ids=CASES)


@each_case
def test_no_command_is_advised_for_what_the_pair_does_by_itself(case: Case) -> None:
    found = verdict(case.with_failover(ACTIVE))
    assert (found.instruction.command, found.is_healthy) == ("", False)
    assert "by itself" in found.instruction.text
    assert "refused" not in found.instruction.text


@each_case
@pytest.mark.parametrize("failover", INACTIVE.values(), ids=INACTIVE)
def test_the_command_is_advised_if_nothing_acts(case: Case, failover: FailoverStatus) -> None:
    advice = verdict(case.with_failover(failover)).instruction
    assert advice.command.startswith(f"broker-trio {case.command} broker-a/{case.actor}")


def test_a_master_that_must_keep_two_copies_refuses_sends() -> None:
    seen = CASES["idle after a failover"].with_failover(replace(ACTIVE, may_degrade=False))
    advice = verdict(seen).instruction
    assert (advice.kind, "sends are refused" in advice.text) == ("degrade", True)


@pytest.mark.parametrize(("obstacle", "needs_command"), [("", False), ("no majority", True)])
def test_a_replacement_is_waited_for_only_if_nothing_prevents_it(
    obstacle: str, needs_command: bool
) -> None:
    failover = replace(ACTIVE, may_degrade=False, obstacle=obstacle)
    seen = CASES["slave cut off"]._replace(would="replace").with_failover(failover)
    assert (verdict(seen).instruction.kind == "degrade") is needs_command


def test_a_slave_that_is_barred_or_asynchronous_must_be_promoted() -> None:
    barred = CASES["master down"].with_failover(replace(ACTIVE, barred_ms=50_000))
    one_copy = replace(BOTH, min=1)
    lagging = Case(view(replica(2, DETACHED, one_copy), held=one_copy), 2, "takeover", "promote")
    for seen in (barred, lagging.with_failover(ACTIVE)):
        assert verdict(seen).instruction.kind == "promote"


def test_a_forced_promotion_is_left_to_its_operator() -> None:
    seen = view(
        replica(2, PairState.PROPOSING, proposed=replace(TAKEOVER, risk=Risk("me", "a test", 0)))
    )
    advice = verdict(Case(seen, 2, "takeover", "promote").with_failover(ACTIVE)).instruction
    assert (advice.kind, "--accept-loss" in advice.command) == ("finish", True)


def test_nobody_is_told_to_undegrade_since_every_master_does_that() -> None:
    seen = view(replica(1, MASTER, ALONE, follower=B), replica(2, PairState.LEARNER), held=ALONE)
    advice = verdict(seen).instruction
    assert (advice.kind, advice.command) == ("wait", "")


def test_a_replica_that_a_learner_has_replaced_is_named() -> None:
    known = ReplicaSet({ADDRESSES[2]: 2, "third:1": 3}, "none responds to the master")
    seen = view(followed_master(replica_set=known), replica(2, SLAVE))
    assert verdict(seen._replace(silent={"third:1": "refused"})).problem == (
        "no spare replica is ready for the next failure: broker-a/3 on third does not respond"
    )


@pytest.mark.parametrize(
    ("ids", "names"), [((2, 3), "23"), ((0, 2), "32"), ((0, 0), "??")], ids=str
)
def test_silent_replicas_are_named_without_a_guess(ids: tuple[int, int], names: str) -> None:
    known = dict(zip(("b:1", "c:1"), ids, strict=True))
    seen = view(replica(1, MASTER, replica_set=ReplicaSet(known)))
    found = seen._replace(silent=dict.fromkeys(known, "refused")).silent_replicas
    assert list(found.values()) == [f"broker-a/{name}" for name in names]


@pytest.mark.parametrize(
    ("master", "slave", "actions", "wanted", "outcome"),
    [
        (followed_master(), SLAVE, (), "", "REFUSED"),
        (followed_master(), SLAVE, TOOK_OVER, "", "REFUSED"),
        (followed_master(), SLAVE, TOOK_OVER, "broker-a/1", "NEEDLESS"),
        (replica(1, MASTER), DETACHED, (), "", "REFUSED"),
        (replica(1, MASTER), DETACHED, TOOK_OVER, "", "NEEDLESS"),
    ],
    ids=["healthy", "healthy again", "named master", "only the slave is ill", "just failed over"],
)
def test_a_failover_counts_as_done_only_if_it_was(master, slave, actions, wanted, outcome) -> None:
    seen = view(
        replace(master, failover=replace(ACTIVE, actions=actions)),
        replica(2, slave, failover=ACTIVE),
    )
    assert plan_failover(seen, wanted).outcome is FailoverOutcome[outcome]
