"""Java clients with the old route do not notice a switchover or a rolling restart."""

import os
import signal
import time
from functools import partial

import pytest

from broker_trio.model.pair import PairState
from tests.interop.armed_pair import FAILOVER, is_armed
from tests.interop.command_runs import run_command
from tests.interop.pairs import NAME, tell
from tests.speed import measure_slowness
from tests.waiting import wait_for

OPEN_COUNT = 10_000
QUEUES = 4
SETTINGS = {FAILOVER: "auto", "BROKER_TRIO__TRANSACTIONS__CHECK_INTERVAL_MS": "3600000"}
"""No check may make up for a decision that was lost on its way."""


@pytest.mark.parametrize("pair", [{"settings": SETTINGS}], indirect=True, ids=["auto"])
def test_planned_changes_fail_no_send_and_repeat_no_message(pair, driver, topic, capsys):
    """A second member of an orderly group joins after the switchover, and leaves in the restart."""

    def java(step, **options):
        return driver.start(pair.cluster, "planned", step, topic, **options).result(240)

    def consumed_by(member):
        return sum(name == member for name, _, _ in java("state")["consumed"])

    def goes_on(member):
        """Wait until the member has consumed about two seconds' worth of messages."""
        wanted = consumed_by(member) + 30
        wait_for(lambda: consumed_by(member) >= wanted, f"messages for {member}")

    def stop_master(old, new):
        wait_for(lambda: is_armed(pair, old) and is_armed(pair, new), "automatic failover")
        os.kill(old.pid, signal.SIGTERM)
        wait_for(lambda: pair.state(new) == PairState.MASTER, "the switchover")
        wait_for(lambda: pair.routed() == new.address, "the new route")
        goes_on("first")

    def restart(old, new):
        assert old.running, "it stays while clients have the old route"
        java("route")
        wait_for(lambda: not old.running, "the end of the former master")
        old.restart()
        pair.wait_healthy(new)
        java("route")

    slower = measure_slowness(time.monotonic)
    wait_for(partial(is_armed, pair, pair.a), "automatic failover")
    java("open", count=OPEN_COUNT)
    java("join", member="first")
    goes_on("first")

    run_command(pair, "switchover", f"{NAME}/1", f"{NAME}/2")
    pair.wait_healthy(pair.b)
    goes_on("first")
    java("join", member="second")
    goes_on("second")
    java("route")

    stop_master(pair.b, pair.a)
    java("leave", member="second")
    goes_on("first")
    restart(pair.b, pair.a)
    stop_master(pair.a, pair.b)
    open_count = java("state")["open"]
    java("finish")
    restart(pair.a, pair.b)
    commits = java("commits", count=OPEN_COUNT)

    def first_deliveries(state):
        return list(dict.fromkeys((queue, offset) for _, queue, offset in state["consumed"]))

    wait_for(lambda: len(first_deliveries(now := java("state"))) == now["sent"], "all messages")
    state = java("state")
    java("leave", member="first")
    repeated = len(state["consumed"]) - state["sent"]
    tell(
        capsys,
        f"three changes of master with at least {open_count} open transactions: {state['sent']} "
        f"sends, {repeated} repeated, slowest commit {commits['slowest_ms']} ms",
    )
    assert state["failures"] == []
    assert (commits["distinct"], commits["stored"]) == (OPEN_COUNT, OPEN_COUNT)
    assert repeated <= QUEUES, "two queues have moved twice, each with one message in flight"
    for queue in range(QUEUES):
        offsets = [offset for one, offset in first_deliveries(state) if one == queue]
        assert offsets == list(range(len(offsets)))
    assert commits["slowest_ms"] <= 1_000 * max(slower, measure_slowness(time.monotonic))
