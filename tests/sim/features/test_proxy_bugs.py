"""Plants bugs in the proxy, which its scenarios must find, and kills the master behind one."""

import re
from contextlib import suppress

import msgspec
import pytest
import trio

from broker_trio.proxy.calls import delivery, produce, receive, reservations
from broker_trio.proxy.calls.telemetry import TelemetryCalls
from broker_trio.proxy.cluster.doubts import SendDoubts
from broker_trio.proxy.cluster.masters import BrokerMasters, MasterAway
from broker_trio.proxy.status import StatusCode
from broker_trio.sim.time import until
from tests.simulated import simulated
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.pair import TWO_DISKS, Pair
from tests.simulator.scenarios.catalogue import run
from tests.simulator.scenarios.features.run import client_on
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.proxies import SimCaller, SimProxies

pytestmark = pytest.mark.slow


def a_repeat_is_not_marked(patch):
    patch.setattr(SendDoubts, "find", lambda *_: None)


def a_send_without_a_master_is_confirmed(patch):
    store = produce.ProduceCalls._store

    async def hopeful(calls, send, message, entry, first):
        entry.status.code = StatusCode.OK
        with suppress(MasterAway):
            await store(calls, send, message, entry, first)

    patch.setattr(produce.ProduceCalls, "_store", hopeful)


def a_rollback_commits(patch):
    patch.setattr(produce, "DECISIONS", dict.fromkeys(produce.DECISIONS, 8))


def checks_reach_no_producer(patch):
    patch.setattr(TelemetryCalls, "_check_transaction", lambda *_: None)


def unread_messages_are_not_given_back(patch):
    async def nothing(*_):
        await trio.lowlevel.checkpoint()

    patch.setattr(receive, "give_back", nothing)
    patch.setattr(delivery, "give_back", nothing)


def an_ordered_group_pops_in_any_order(patch):
    pop = receive.ReceiveCalls._pop

    def unordered(calls, name, header):
        return pop(calls, name, msgspec.structs.replace(header, order=False))

    patch.setattr(receive.ReceiveCalls, "_pop", unordered)


def a_failed_message_is_hidden_for_hours(patch):
    change = reservations._make_change

    def hide(names, handle, _invisible_ms, *, suspend):
        return change(names, handle, 3_600_000, suspend=suspend)

    patch.setattr(reservations, "_make_change", hide)


def the_first_master_stays_the_master(patch):
    see = BrokerMasters._see
    patch.setattr(BrokerMasters, "_see", lambda one, *given: one.has_heard or see(one, *given))


BUGS = [
    (a_repeat_is_not_marked, "proxy", 17, "twice"),
    (a_send_without_a_master_is_confirmed, "proxy", 0, "not consumed"),
    (a_rollback_commits, "proxy", 0, "not sent or committed"),
    (checks_reach_no_producer, "proxy", 0, r"not consumed.*'t\d"),
    (unread_messages_are_not_given_back, "proxy", 1, "not consumed"),
    (an_ordered_group_pops_in_any_order, "proxy", 0, "I41"),
    (a_failed_message_is_hidden_for_hours, "proxy", 0, "not consumed.* in push"),
    (the_first_master_stays_the_master, "pair_proxy", 0, "I42"),
]


def is_found(scenario, seed, message):
    try:
        run(scenario, seed)
    except* Violation as found:
        violations = found
    else:
        return False
    return any(re.search(message, str(one)) for one in leaves(violations))


def leaves(error):
    return (
        [x for one in error.exceptions for x in leaves(one)]
        if isinstance(error, ExceptionGroup)
        else [error]
    )


@pytest.mark.parametrize(("bug", "scenario", "first", "message"), BUGS)
def test_a_planted_bug_is_found(monkeypatch, bug, scenario, first, message):
    """`first` is a seed that found it; a change of the scenario may need later ones."""
    bug(monkeypatch)
    assert any(is_found(scenario, seed, message) for seed in range(first, first + 40))


@pytest.mark.parametrize("power", [False, True])
@simulated(1)
async def test_failover_fails_only_the_sends_in_flight(world, power):
    """One client sends in turns, and goes on within half a second of the new master."""
    pair, results = Pair(world, TWO_DISKS), []
    for keys in pair.settings.values():
        keys.update(takeover="auto")
    await pair.wait_healthy()
    async with client_on(pair, "operator") as mq:
        await mq.admin.topics.create("t", {})
    SimProxies(pair).start()

    async def send(caller):
        while True:
            results.append(
                (await caller.succeeds("SendMessage", requests.send("t", "m")), trio.current_time())
            )
            await trio.sleep(0.05)

    async with trio.open_nursery() as tasks:
        tasks.start_soon(send, SimCaller(pair, "producer", tasks))
        await trio.sleep(4)
        pair.kill("b0", power=power)
        assert await until(lambda: pair.master_name() == "b1", 10)
        promoted = trio.current_time()
        await trio.sleep(2)
        tasks.cancel_scope.cancel()
    assert sum(not is_stored for is_stored, _ in results) <= 1
    assert any(is_stored and 0 < at - promoted < 0.5 for is_stored, at in results)
