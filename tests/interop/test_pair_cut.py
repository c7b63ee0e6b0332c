"""A real pair whose cables are cut: between the two, one way only, and around the master's host.

A Java producer and the ledger write all the time; nothing acknowledged is lost, nothing is stored
twice by one send, and both logs are the same bytes in the end.
"""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from broker_trio.model.pair import PairState
from tests.interop.networks import Network, network
from tests.interop.pair_load import Load
from tests.interop.pairs import NAME, Pair, Probe, logs_agree, tell
from tests.waiting import let_last, wait_for

pytestmark = pytest.mark.slow


@pytest.fixture
def cables() -> Iterator[Network]:
    with network() as made:
        yield made


@pytest.fixture
def pair(cables: Network, tmp_path: Path) -> Iterator[Pair]:
    started = Pair(tmp_path / "pair", hosts=cables.hosts)
    try:
        yield started.start()
    finally:
        started.stop()


def refuses(pair: Pair) -> bool:
    """Whether the master refuses before the append, and says why."""
    probe = Probe(pair.a.address)
    return probe.once().startswith("14: SLAVE_NOT_AVAILABLE")


def first_ok_s(pair: Pair, began: float) -> float:
    """Seconds until the master acknowledges again."""
    probe = Probe(pair.a.address)
    wait_for(lambda: probe.once() == "0", "SEND_OK")
    return time.monotonic() - began


def test_a_cut_between_the_two(cables: Network, pair: Pair, load: Load) -> None:
    """Full, then one way and the other: no SEND_OK without the copy, no second master; `degrade`
    goes on with one copy, and the slave is in sync again by itself."""
    healed = {}
    for what, cut in (
        ("both ways", lambda: cables.cut("a", "b")),
        ("to the slave", lambda: cables.drop("b", "a")),
        ("to the master", lambda: cables.drop("a", "b")),
    ):
        let_last("the load between two cuts", 1.0)
        cut()
        wait_for(lambda: refuses(pair), f"{what}: refusal before the append")
        assert pair.state(pair.b) != PairState.MASTER
        cables.heal()
        healed[what] = first_ok_s(pair, time.monotonic())
        pair.wait_healthy()
    cables.cut("a", "b")
    wait_for(lambda: refuses(pair), "refusal before the append")
    alone = pair.recover(pair.a, "degrade", f"{NAME}/1")
    let_last("the load on one copy", 1.0)
    cables.heal()
    pair.wait_healthy()
    load.finish()
    load.check("degrade of a master that is cut from its slave", alone)
    reported = ", ".join(f"{what} {seconds:.2f} s" for what, seconds in healed.items())
    tell(load.capsys, f"a cut between the two, from its end to SEND_OK: {reported}")
    assert logs_agree(pair, pair.a)


def test_isolated_master_is_replaced_and_becomes_the_slave(
    cables: Network, pair: Pair, load: Load
) -> None:
    cables.isolate("a")
    recovery = pair.recover(pair.b, "promote", f"{NAME}/2", "--one-copy")
    let_last("the old master's isolation", 2.0)
    cables.heal()
    pair.wait_healthy(pair.b)
    let_last("the load on two copies", 1.0)
    load.finish()
    load.check("the master's host cut off", recovery)
    assert logs_agree(pair, pair.b)
