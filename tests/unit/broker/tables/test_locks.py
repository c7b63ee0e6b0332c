"""Queue locks of orderly consumption."""

import json
from types import SimpleNamespace

from broker_trio.broker.tables.lock_holders import LockHolders
from broker_trio.broker.tables.queue_locks import LOCK_S, SWEEP_MIN, Locks
from broker_trio.model.route import MessageQueue
from broker_trio.remoting.dispatch import Dispatcher
from broker_trio.sim.clock import ManualClock
from tests.unit.broker.fakes import ask, ask_later

Q = MessageQueue("T", "b", 0)


def is_member(_group, _client_id):
    return True


def make_locks(clock, **limits):
    role = SimpleNamespace(is_master=lambda: True, check_master=lambda: None)
    return Locks(clock, is_member, LockHolders(disk=None), role, **limits)


def test_a_lock_belongs_to_one_client_until_it_is_old():
    """Another client gets it 60 s after the last renewal, not before."""
    locks = make_locks(ManualClock())
    assert locks.try_lock("G", Q, "a", 0)
    assert not locks.try_lock("G", Q, "b", LOCK_S)
    assert locks.try_lock("G", Q, "a", LOCK_S)
    assert not locks.try_lock("G", Q, "b", 2 * LOCK_S)
    assert locks.try_lock("G", Q, "b", 2 * LOCK_S + 0.1)


def test_groups_do_not_see_each_others_locks():
    """Two groups consume the same queue orderly, each for itself."""
    locks = make_locks(ManualClock())
    assert locks.try_lock("G", Q, "a", 0)
    assert locks.try_lock("H", Q, "b", 0)


def test_only_the_holder_gives_a_lock_back():
    """A late unlock of the previous owner takes nothing from the present one."""
    locks = make_locks(ManualClock())
    locks.try_lock("G", Q, "a", 0)
    assert not locks.unlock("G", Q, "b")
    assert locks.unlock("G", Q, "a")
    assert locks.try_lock("G", Q, "b", 0)
    assert locks.held == 1


def test_a_is_orderly_only_while_they_are_young():
    """Its plain sends to the retry topic are dead letters only that long."""
    clock = ManualClock()
    locks = make_locks(clock)
    assert not locks.is_orderly("G")
    locks.try_lock("G", Q, "a", clock.monotonic())
    assert locks.is_orderly("G")
    clock.advance(LOCK_S + 1)
    assert not locks.is_orderly("G")


def test_only_the_locks_of_ordered_consumers_make_a_group_orderly():
    """The suffix is spelt out, because clients and brokers of other versions must agree on it."""
    clock = ManualClock()
    locks, now = make_locks(clock), clock.monotonic()
    assert locks.try_lock("G", Q, "a#broker-trio-handover", now)
    assert not locks.try_lock("G", Q, "b", now)
    assert not locks.is_orderly("G")
    locks.try_lock("G", MessageQueue("other", "broker-a", 0), "b", now)
    assert locks.is_orderly("G")


def test_expired_locks_make_room_at_the_limit():
    """A full table is cleaned before it refuses."""
    locks = make_locks(ManualClock(), locks_max=1)
    assert locks.try_lock("G", Q, "a", 0)
    assert not locks.try_lock("H", Q, "b", 1)
    assert locks.try_lock("H", Q, "b", LOCK_S + 1)
    assert locks.held == 1


def test_expired_locks_are_dropped_long_before_the_table_is_full():
    """Each second another group locks a queue, and its client ends without unlocking."""
    locks = make_locks(ManualClock())
    for second in range(3 * SWEEP_MIN):
        assert locks.try_lock(f"job-{second}", Q, "a", second)
    assert locks.held <= SWEEP_MIN
    assert not locks.try_lock(f"job-{second - 59}", Q, "b", second)


async def test_lock_requests_return_the_locked_queues(rocketmq_simulated):
    """41 lists the queues that the client has now; 42 gives them back; null sets are empty."""
    dispatcher = Dispatcher(rocketmq_simulated.parts().locks.routes())
    queues = [{"topic": "T", "brokerName": "b", "queueId": n} for n in range(2)]

    def body(client, mq_set):
        return json.dumps({"consumerGroup": "G", "clientId": client, "mqSet": mq_set}).encode()

    async def locked(client, mq_set):
        response = await ask_later(dispatcher, 41, body=body(client, mq_set))
        return [queue["queueId"] for queue in json.loads(response.body)["lockOKMQSet"]]

    assert await locked("a", queues[:1]) == [0]
    assert await locked("b", queues) == [1]
    assert ask(dispatcher, 42, body=body("a", queues)).code == 0
    assert await locked("b", queues) == [0, 1]
    assert await locked("b", None) == []
