"""The loss of a forced promotion is given only as exactly as the statuses prove it."""

import pytest
from msgspec.structs import replace

from broker_trio.client.admin.pairs.forced_loss import measure_loss
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.pair import NO_EPOCH, Epoch, EpochStart, PairState
from tests.unit.client.admin.pairs.views import ALONE, BOTH, NEW, A, emptied, record, replica, view

DROPPING = replace(ALONE, min=2, prev=BOTH.epoch, start=2_148)
DROPPED = replica(2, PairState.DETACHED)


def learner(log_end, written_in=BOTH.epoch):
    """It was a member long ago."""
    status = replica(2, PairState.DETACHED, record(2, A, NEW), store=NEW, log_end=log_end)
    return replace(status, kept=replace(status.kept, epochs=(EpochStart(written_in, 0),)))


@pytest.mark.parametrize(
    ("target", "loss"),
    [
        (DROPPED, "no acknowledged message, since broker-a/2 was in sync"),
        (learner(2_148), "no acknowledged message, since broker-a/2 has copied"),
        (learner(100), "at most the last 2"),
        (learner(9_000, Epoch(2, A)), "the acknowledged messages that broker-a/2 has not copied"),
    ],
)
def test_the_advice_after_an_unfinished_replacement_has_the_loss(target, loss):
    text = verdict(view(target, held=DROPPING)).instruction.text
    assert "lost while it replaced its slave" in text
    assert "bring back broker-a/1 on mq-1" in text
    assert f"--accept-loss --reason TEXT`, which loses {loss}" in text


@pytest.mark.parametrize(
    "seen",
    [
        view(DROPPED, held=replace(DROPPING, min=1)),
        view(DROPPED, held=replace(DROPPING, members=(A, NEW))),
        view(DROPPED, held=replace(DROPPING, prev=NO_EPOCH)),
        view(DROPPED, held=DROPPING, nameserver_count=1),
        view(DROPPED, replica(1, PairState.MASTER, DROPPING), held=DROPPING),
    ],
    ids=["degraded", "another slave", "new pair", "no majority", "master runs"],
)
def test_no_bound_is_given_if_the_master_may_have_acknowledged_more(seen):
    assert measure_loss(seen, DROPPED) == ""


def test_nobody_is_told_to_promote_an_empty_store():
    assert "--accept-loss" not in verdict(view(emptied(2), held=ALONE)).instruction.text


def test_a_master_that_acknowledges_nothing_is_not_called_degraded():
    found = verdict(view(replica(1, PairState.MASTER, DROPPING), held=DROPPING))
    assert found.problem == "no slave is in sync"
    assert "acknowledges nothing, and no slave is attached" in found.instruction.text
