"""Writes out the cases in which a confirmed change was undone, or an offset was used twice."""

import pytest

from tests.sim.mixed.mixed_steps import take_steps

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    "rebuild", ["gets an empty disk", "is away for longer than the retention"], ids=["disk", "away"]
)
def test_a_rebuilt_replica_continues_the_offsets_of_an_expired_queue(rebuild):
    take_steps(f"""
        broker-a is a pair
        a member joins billing: pull, filter *
        send 5 tagged red, with one ordering key; handlers succeed
        wait until all sends have ended
        other topics fill two segments
        the old segments of broker-a expire
        the slave of broker-a {rebuild}
        switch broker-a over
        send 8 tagged red, with one ordering key; handlers succeed
    """)


@pytest.mark.parametrize("brokers", ["a single broker", "a pair"])
def test_a_running_consumer_skips_nothing_after_a_restore(brokers):
    take_steps(f"""
        broker-a is {brokers}
        a member joins billing: pull, filter *
        send 4 tagged red, plain; handlers succeed
        back broker-a up
        send 8 tagged red, plain; handlers succeed
        wait for all repairs, and check
        broker-a loses all disks, and is restored from its backup
        at once, send 20 tagged red, plain; handlers succeed
    """)


AUDIT_IS_BEHIND = """
    a member joins audit: pull, filter *
    the members of audit stop
    a member joins billing: pull, filter *
    send 4 tagged red, plain; handlers succeed
    wait for all repairs, and check
    the members of billing stop
    wait 6 s
""".strip()
BILLING_HAS_CONSUMED = """
    a member joins billing: pull, filter *
    send 4 tagged red, plain; handlers succeed
    wait for all repairs, and check
    the members of billing stop
    wait 6 s
""".strip()


@pytest.mark.parametrize("brokers", ["a pair", "a pair without automatic failover"])
def test_a_returning_slave_does_not_undo_a_clone(brokers):
    take_steps(f"""
        broker-a is {brokers}
        {AUDIT_IS_BEHIND}
        the slave (broker-a) is killed, and stays down
        give billing the offsets of the other group
    """)


def test_a_crash_does_not_undo_a_clone():
    take_steps(f"""
        broker-a is a single broker
        {AUDIT_IS_BEHIND}
        give billing the offsets of the other group
        at once, kill -9 of the master (broker-a), for 1 s
    """)


@pytest.mark.parametrize("kind", ["pull", "pop"])
def test_a_group_that_starts_without_the_slave_keeps_its_start(kind):
    take_steps(f"""
        broker-a is a pair
        a member joins billing: {kind}, filter *
        delete billing with its offsets, and create it again
        wait 6 s
        the slave (broker-a) stops, and stays down
        wait 4 s
        a member joins billing: {kind}, filter *
        the members of billing stop
        the master (broker-a) stops, and stays down
        the server that has stayed down longest starts again
        send 8 tagged red, plain; handlers succeed
        wait 1 s
        a member joins billing: {kind}, filter *
    """)


@pytest.mark.parametrize(
    "change",
    [
        "reset billing to the first message",
        "pause billing",
        "forget the offsets of billing",
        "add two queues",
    ],
)
def test_a_change_in_an_idle_pair_without_its_slave_holds(change):
    take_steps(f"""
        broker-a is a pair
        {BILLING_HAS_CONSUMED}
        the slave (broker-a) stops, and stays down
        {change}
        the master (broker-a) stops, and stays down
        the server that has stayed down longest starts again
    """)


def test_both_replicas_agree_on_a_deletion_that_the_slave_missed():
    take_steps("""
        broker-a is a pair
        send 8 tagged red, plain; handlers succeed
        wait until all sends have ended
        the slave (broker-a) stops, and stays down
        delete the topic, and create it again
        the master (broker-a) is killed, and stays down
        the server that has stayed down longest starts again
    """)


def test_a_former_master_does_not_undo_a_second_reset():
    take_steps(f"""
        broker-a is a pair
        {BILLING_HAS_CONSUMED}
        the slave (broker-a) stops, and stays down
        reset billing to the first message
        a member joins billing: pull, filter *
        wait 1 s
        the members of billing stop
        the master (broker-a) stops, and stays down
        the server that has stayed down longest starts again
        reset billing to the first message
    """)


def test_a_reset_that_succeeds_on_a_full_disk_is_saved():
    take_steps(f"""
        broker-a is a single broker
        {BILLING_HAS_CONSUMED}
        the master (broker-a) has no space for its tables for 1 s, and is killed
        reset billing to the first message
    """)
