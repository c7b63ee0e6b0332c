"""Sends that come together in a pair wait for what their mode promises, as one and as themselves.

The scenarios of pairs send bursts all the time (`p2`); here it is seen that they go the quick way,
that acks cut them into parts, and that none of them is believed stored when its copy is not there.
"""

from collections.abc import Callable
from typing import Any

import pytest

from broker_trio.broker.pair.acks import AckOutcome, Acks
from broker_trio.sim.simulate import simulate
from broker_trio.sim.world import World
from tests.simulator.cluster.history import AttemptOutcome as Ended
from tests.simulator.cluster.pair import MODES, TWO_CACHES, Mode, Pair
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.scenarios.catalogue import silence

pytestmark = pytest.mark.slow  # a second each
BURST = 16
Parts = list[tuple[AckOutcome, int, int]]


@pytest.fixture
def parts(monkeypatch: pytest.MonkeyPatch) -> Parts:
    """(outcome, messages told it at once, messages of their burst), as they were told."""
    reported: Parts = []
    sound = Acks.wait_burst

    def wait_burst(self: Acks, ends: Any, done: Any) -> None:
        count = len(ends)

        def noted(outcome: AckOutcome, some: int) -> None:
            reported.append((outcome, some, count))
            done(outcome, some)

        sound(self, ends, noted if count > 1 else done)

    monkeypatch.setattr(Acks, "wait_burst", wait_burst)
    return reported


def bursts(mode: Mode, parts: Parts) -> Callable[[World], Any]:
    """Some that are kept; then the copy, or the disk, that one more would need is not there."""

    async def main(world: World) -> None:
        pair = Pair(world, mode)
        await pair.wait_healthy()
        producer = SimProducer(pair, "p", "t", pause_s=0.0, burst=BURST)
        producer.go(12)
        await producer.done()
        assert {sent.outcome for sent in pair.history.sent} == {Ended.ACKED}
        assert sum(some for _, some, _ in parts) > BURST
        assert {outcome for outcome, _, _ in parts} == {AckOutcome.OK}
        parts.clear()
        if mode.copies > 1:
            world.network.cut("b0", "b1")
        else:
            pair.node("b0").disk.hang()
        producer.go(1)
        await producer.done()
        assert {sent.outcome for sent in pair.history.sent[-BURST:]} == {Ended.UNKNOWN}
        assert AckOutcome.OK not in {outcome for outcome, _, _ in parts}

    return main


@pytest.mark.parametrize("mode", [one for one in MODES if one.letter != "A"])
def test_burst_waits_for_the_durability_of_its_mode(mode: Mode, parts: Parts) -> None:
    with silence():
        simulate(3, bursts(mode, parts))


def test_acks_cut_bursts_into_parts(parts: Parts) -> None:
    """The stream's chunks end where they end; what each ack covers is answered at once."""

    async def main(world: World) -> None:
        pair = Pair(world, TWO_CACHES)
        await pair.wait_healthy()
        producer = SimProducer(pair, "p", "t", pause_s=0.0, burst=BURST)
        producer.go(40)
        await producer.done()

    with silence():
        simulate(3, main)
    assert any(some < count for _, some, count in parts)
    assert {outcome for outcome, _, _ in parts} == {AckOutcome.OK}


def test_checker_finds_a_burst_that_does_not_wait(
    parts: Parts, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The bug that the first test is there for."""

    def wait_burst(self: Acks, ends: Any, done: Any) -> None:
        count = len(ends)
        if count > 1:
            parts.append((AckOutcome.OK, count, count))
            done(AckOutcome.OK, count)
        else:
            sound(self, ends, done)

    sound = Acks.wait_burst
    monkeypatch.setattr(Acks, "wait_burst", wait_burst)
    with silence(), pytest.raises(AssertionError, match=r"Outcome\.ACKED"):
        simulate(3, bursts(TWO_CACHES, parts))
