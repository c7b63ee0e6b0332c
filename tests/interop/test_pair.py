"""Failover of a real pair under load: killed, stopped, resumed masters; nothing acknowledged lost.

A Java producer and the ledger write all the time. Each test prints what an operator waits for: from
the command to the new master's first SEND_OK, and what a Java producer with its settings notices.
"""

import os
import signal
import time

import pytest

from tests.interop.pair_load import Load
from tests.interop.pairs import NAME, Pair, logs_agree
from tests.waiting import let_last


@pytest.mark.parametrize("pair", [{"flush": "SYNC_FLUSH"}, {"flush": "ASYNC_FLUSH"}], indirect=True)
def test_a_killed_master_is_replaced_and_returns(pair: Pair, load: Load) -> None:
    """kill -9, `promote --one-copy`, the old master comes back as an in-sync slave; equal logs."""
    pair.a.stop(kill=True)
    recovery = pair.recover(pair.b, "promote", f"{NAME}/2", "--one-copy")
    promoted_ms = time.time() * 1_000
    let_last("the old master's absence", 2.0)
    pair.a.start()
    pair.wait_healthy(pair.b)
    load.wait_for_sends(pair.b)
    reported = load.finish()
    load.check(f"kill -9, {pair.flush}", recovery)
    assert reported["failed"] > 0, "the kill was noticed"
    assert reported["last"] > promoted_ms, "the load went on at the new master"
    assert logs_agree(pair, pair.b)


def test_a_stopped_master_that_wakes_up_loses_nothing(pair: Pair, load: Load) -> None:
    """SIGSTOP, promote, SIGCONT: what it had in flight was never acknowledged; it follows."""
    os.kill(pair.a.pid, signal.SIGSTOP)
    try:
        recovery = pair.recover(pair.b, "promote", f"{NAME}/2", "--one-copy")
        let_last("the old master's stall", 2.0)
    finally:
        os.kill(pair.a.pid, signal.SIGCONT)
    pair.wait_healthy(pair.b)
    load.wait_for_sends(pair.b)
    load.finish()
    load.check("SIGSTOP", recovery)
    assert pair.routed() == pair.b.address
    assert logs_agree(pair, pair.b)


def test_a_switchover_hands_over_without_a_loss(pair: Pair, load: Load) -> None:
    """Planned, there and back, under load."""
    there = pair.recover(pair.b, "switchover", f"{NAME}/1", f"{NAME}/2")
    pair.wait_healthy(pair.b)
    back = pair.recover(pair.a, "switchover", f"{NAME}/2", f"{NAME}/1")
    pair.wait_healthy(pair.a)
    load.wait_for_sends(pair.a)
    load.finish()
    load.check("switchover", there)
    load.check("switchover back", back)
