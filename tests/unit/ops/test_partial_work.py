"""The exit codes 3 and 4 say that nothing changed, so they are wrong after partial work."""

from types import SimpleNamespace

import pytest

from broker_trio.client.errors import Unreachable
from broker_trio.ops.actions.dead_letters import LetterFilter, SendBackTally
from broker_trio.ops.actions.dismissals import apply_dismissal
from broker_trio.ops.connection.run import ClusterTarget
from broker_trio.ops.errors import Failure, NobodyReached, OutcomeUnknown


@pytest.mark.parametrize(
    ("sent", "met", "reported"),
    [
        (0, NobodyReached, NobodyReached),
        (2, NobodyReached, Failure),
        (2, OutcomeUnknown, OutcomeUnknown),
    ],
)
def test_interrupted_send_back_does_not_deny_what_it_sent(sent, met, reported):
    tally = SendBackTally("billing")
    tally.sent["orders"] = sent
    failure = tally.interrupted(met("unreachable", "broker-trio doctor"))
    assert (type(failure), failure.advice) == (reported, "broker-trio doctor")
    assert failure.message == f"unreachable; this run has sent back {sent}"


@pytest.mark.parametrize(
    ("brokers", "reported"), [(["down", "up"], NobodyReached), (["up", "down"], Failure)]
)
async def test_interrupted_dismissal_does_not_deny_what_it_dismissed(brokers, reported):
    async def dismiss(broker, runs, selection):
        if broker == "down":
            raise Unreachable("127.0.0.1:10911", "connection refused", sent=False)
        return 2

    cluster = SimpleNamespace(admin=SimpleNamespace(dead_letters=SimpleNamespace(dismiss=dismiss)))
    plan = SimpleNamespace(runs=dict.fromkeys(brokers, ()), wanted=LetterFilter())
    with pytest.raises(Failure) as raised:
        await apply_dismissal(cluster, ClusterTarget(("127.0.0.1:9876",), timeout_s=1), plan)
    assert type(raised.value) is reported
