"""Keeps what the mixed simulation has found, each as the steps to which its seed shrank."""

import pytest

from tests.sim.mixed_steps import take_steps

pytestmark = pytest.mark.slow


def test_a_crash_of_the_broker_does_not_make_a_new_group_start_later():
    take_steps("""
        broker-a is a single broker
        a member joins billing: pull, filter *
        the members of billing stop
        kill -9 of the master (broker-a), for 1 s
        wait 3 s
        send 4 tagged blue, plain; handlers succeed
    """)


def test_a_failover_does_not_make_a_new_group_start_later():
    steps = """
        broker-a is a pair
        a member joins billing: pull, filter *
        kill -9 of the master (broker-a), for 8 s
        a member of billing crashes
        wait 3 s
        send 4 tagged blue, plain; handlers succeed
    """
    take_steps(steps, seed=1)  # the kill comes between two regular replications of the offsets


@pytest.mark.parametrize("brokers", ["a single broker", "a pair"])
def test_a_crash_of_the_broker_does_not_undo_a_reset(brokers):
    take_steps(f"""
        broker-a is {brokers}
        a member joins billing: pull, filter *
        send 4 tagged blue, plain; handlers succeed
        wait 1 s
        the members of billing stop
        wait 8 s
        reset billing to the first message
        kill -9 of the master (broker-a), for 1 s
    """)


def test_an_ordered_member_that_waits_for_a_lock_starts_when_it_joined():
    take_steps("""
        broker-a is a single broker
        a member joins billing: ordered pull, filter *
        a member of billing crashes
        delete billing with its offsets, and create it again
        a member joins billing: ordered pull, filter *
        send 4 tagged blue, plain; handlers succeed
    """)


def test_leases_of_deleted_messages_leave_the_lag_of_a_stopped_group():
    steps = """
        broker-a is a single broker
        a member joins billing: pop, filter *
        send 1 tagged red, plain; handlers succeed
        send 1 tagged blue, plain; handlers always fail
        a member of billing crashes
        other topics fill two segments
        the disks of broker-a fill up, so that it deletes old segments
    """
    take_steps(steps, seed=203)  # the crash comes while a message is leased


def test_filtered_messages_do_not_count_as_done_after_a_crash():
    take_steps("""
        broker-a is a single broker
        a member joins billing: pop, filter red
        wait 1 s
        send 1 tagged blue, plain; handlers succeed
        wait 1 s
        kill -9 of the master (broker-a), for 1 s
    """)


def test_messages_before_a_start_do_not_count_as_done_because_an_earlier_member_waited():
    steps = """
        broker-a is a single broker
        a member joins audit: ordered pull, filter red
        an fsync of the master (broker-a) fails, and it is down for 8 s
        delete the topic, and create it again
        send 1 tagged blue, plain; handlers succeed
        a member joins audit: ordered pull, filter *
    """
    take_steps(steps, seed=206)


def test_a_commit_from_a_deleted_topic_does_not_bring_its_messages_into_the_new_balance():
    steps = """
        broker-a is a single broker
        a member joins billing: ordered pull, filter *
        send 4 tagged red, plain; handlers fail once
        delete the topic, and create it again
        send 1 tagged red, plain; handlers succeed
    """
    take_steps(steps, seed=1046)


def test_messages_that_the_other_replica_has_filtered_do_not_count_as_done():
    take_steps("""
        broker-a is a pair
        a member joins billing: pull, filter blue
        wait 3 s
        send 4 tagged red, plain; handlers succeed
        clean stop of the master (broker-a), for 1 s
    """)


def test_a_waiting_consumer_learns_of_a_reset_before_a_crash_can_undo_it():
    steps = """
        broker-a is a single broker
        a member joins billing: pull, filter *
        send 1 tagged red, plain; handlers succeed
        reset billing to the first message
        an fsync of the master (broker-a) fails, and it is down for 1 s
    """
    take_steps(steps, seed=6000063)


@pytest.mark.parametrize("brokers", ["a single broker", "a pair"])
def test_a_running_consumer_follows_a_reset_that_a_crash_kept_from_it(brokers):
    take_steps(f"""
        broker-a is {brokers}
        a member joins billing: pull, filter *
        send 4 tagged red, plain; handlers succeed
        wait 1 s
        cut between the consumers and the master of broker-a, for 4 s
        reset billing to the first message
        kill -9 of the master (broker-a), for 4 s
    """)


def test_a_member_that_a_message_kills_is_started_again():
    take_steps("""
        broker-a is a single broker
        a member joins audit: pop, filter *
        the members of audit stop
        send 1 tagged blue, plain; handlers kill their process
        send 1 tagged red, plain; handlers succeed
    """)


@pytest.mark.parametrize(
    "change_of_master", ["switch broker-a over", "kill -9 of the master (broker-a), for 8 s"]
)
def test_a_group_that_was_just_created_is_known_to_the_next_master(change_of_master):
    take_steps(f"""
        broker-a is a pair
        a member joins billing: pop, filter *
        delete billing with its offsets, and create it again
        {change_of_master}
        wait 3 s
        delete billing with its offsets, and create it again
    """)


def test_what_a_member_read_and_left_without_a_commit_does_not_count_as_done():
    steps = """
        broker-a is a single broker
        a member joins audit: pull, filter *
        delete the topic, and create it again
        send 1 tagged blue, plain; handlers take 45 s
        the members of audit stop
    """
    take_steps(steps, seed=9000427)


def test_a_group_starts_while_its_ordered_member_waits_for_the_locks_of_a_dead_one():
    take_steps("""
        broker-a is a single broker
        a member joins billing: ordered pull, filter *
        a member of billing crashes
        delete billing with its offsets, and create it again
        a member joins billing: ordered pull, filter *
        send 4 tagged blue, plain; handlers succeed
        wait 20 s
        a member of billing crashes, and starts again on its host
    """)


def test_a_popped_message_that_was_given_back_is_handled_after_a_change_of_filter():
    take_steps("""
        broker-a is a single broker
        a member joins audit: pop, filter *
        send 1 tagged blue, plain; handlers fail once
        a member joins audit: pop, filter red
        wait 8 s
    """)


@pytest.mark.parametrize("kind", ["pull", "pop"])
def test_the_last_message_before_a_failover_arrives_although_nobody_sends_another(kind):
    take_steps(f"""
        broker-a is a pair
        a member joins billing: {kind}, filter *
        the master (broker-a) dies at the end of a send, and stays down during a check
    """)


def test_a_commit_that_a_slave_has_lowered_leaves_no_lag_when_it_is_the_master():
    take_steps("""
        broker-a is a pair
        a member joins billing: pull, filter *
        kill -9 of the master (broker-a), for 1 s
        the master (broker-a) dies at the end of a send, and stays down during a check
    """)


def test_a_power_loss_keeps_the_start_of_a_group_in_every_queue():
    steps = """
        broker-a is a pair
        a member joins billing: pop, filter *
        send 1 tagged red, plain; handlers succeed
        an fsync of the master (broker-a) fails, and it is down for 1 s
        send 4 tagged red, with a timer; handlers succeed
        the members of billing stop
        send 8 tagged red, plain; handlers succeed
        a member joins audit: pop, filter *
        power loss of the master (broker-a), for 8 s and again in its recovery
        send 4 tagged blue, plain; handlers succeed
        a rename of the master (broker-a) fails, and it is down for 4 s
        power loss of a nameserver (broker-a), for 8 s
        the members of audit stop
        send 1 tagged blue, with a timer; handlers succeed
        the members of audit stop
        the members of audit stop
        a member joins audit: pop, filter *
    """
    take_steps(steps, seed=9500062)  # the table is saved between the starts in two queues


def test_dead_letters_sent_back_to_a_long_stopped_grpc_group_are_in_its_lag():
    take_steps("""
        broker-a is a single broker
        a member joins billing: gRPC push, filter *
        send 1 tagged red, plain; handlers always fail
        wait for all repairs, and check
        the members of billing stop
        wait 45 s
        send back the dead letters of billing with tag *
    """)


def test_lag_includes_a_new_broker_that_a_group_has_never_seen():
    steps = """
        broker-a is a single broker
        a member joins billing: gRPC simple, filter *
        a member joins billing: gRPC simple, filter *
        add broker-b
        send 8 tagged blue, plain; handlers succeed
        a member joins audit: gRPC simple, filter *
        the members of audit stop
    """
    take_steps(steps, seed=9501493)  # the proxy's route still lacks broker-b when audit starts


def test_the_held_pop_of_a_former_member_does_not_undo_a_reset():
    steps = """
        broker-a is a single broker
        a member joins billing: gRPC ordered, filter *
        send 1 tagged red, plain; handlers succeed
        a member joins billing: pull, filter *
        reset billing to the first message
    """
    take_steps(steps, seed=246035294)


def test_balance_includes_a_broker_that_a_stopped_group_has_never_contacted():
    steps = """
        broker-a is a pair
        a member joins billing: gRPC simple, filter *
        send 1 tagged red, plain; handlers succeed
        kill -9 of the master (broker-a), for 8 s
        a member joins billing: gRPC simple, filter *
        the proxies lose the responses of broker-a, for 1 s
        wait 1 s
        the slave of broker-a gets an empty disk
        the clock of a nameserver (broker-a) is off by 120 hours, for 15 s
        reset billing to the first message
        add broker-b
        send 1 tagged blue, in a transaction that a check commits; handlers kill their process
        reset billing to the end
        the consumers lose the responses of broker-b, for 8 s
        the members of billing stop
        the members of billing stop
        delete billing with its offsets, and create it again
        send 1 tagged blue, plain; handlers kill their process
        a member joins billing: gRPC simple, filter *
        the clock of the master (broker-b) is off by 1 hours, for 15 s
        the members of billing stop
        wait 3 s
        the clock of the proxies (broker-b) is off by -1 hours, for 15 s
        wait 1 s
        the members of billing stop
        the members of billing stop
        send 1 tagged blue, in a transaction; handlers succeed
        the slave of broker-a gets an empty disk
    """
    take_steps(steps, seed=9501596)


def test_a_broker_with_unread_lite_topics_is_not_removed():
    """Their lag is in the parent's queue 0, which is empty here."""
    take_steps("""
        broker-a is a single broker
        a member joins billing: lite wildcard, filter *
        the members of billing stop
        add broker-b
        send 1 tagged blue, plain; handlers succeed
        drain broker-b, and remove it if it holds nothing
    """)


def test_a_new_lite_group_owes_nothing_that_it_handled_during_a_fault():
    steps = """
        broker-a is a single broker
        a member joins billing: lite shared, filter *
        send 1 tagged red, plain; handlers succeed
        delete billing with its offsets, and create it again
        the disk of the master (broker-a) hangs, for 4 s
        a member joins billing: lite shared, filter *
        a member joins audit: pop, filter *
        a member joins billing: lite shared, filter *
    """
    take_steps(steps, seed=170787105)


def test_a_leased_lite_topic_stays_in_the_lag_of_a_stopped_group_after_a_crash():
    steps = """
        broker-a is a single broker
        a member joins billing: lite shared, filter *
        send 8 tagged red, plain; handlers always fail
        reset billing to the first message
        a write of the master (broker-a) fails, and it is down for 1 s
        the members of billing stop
        send 1 tagged blue, plain; handlers succeed
    """
    take_steps(steps, seed=170787111)


def test_crashes_use_up_no_attempts_of_the_later_messages_of_a_lite_topic():
    steps = """
        broker-a is a single broker
        a member joins billing: lite exclusive, filter *
        send 8 tagged red, plain; handlers fail once
        send 1 tagged red, plain; handlers kill their process
    """
    take_steps(steps, seed=9700128)


def test_a_recreated_topic_that_begins_at_zero_again_skips_nothing():
    steps = """
        broker-a is a pair
        a member joins billing: pull, filter *
        send 1 tagged red, plain; handlers succeed
        a member of billing crashes
        send 8 tagged red, plain; handlers succeed
        send 4 tagged blue, with a timer; handlers succeed
        switch broker-a over
        wait 3 s
        the members of billing stop
        a member joins audit: gRPC ordered, filter *
        a member joins billing: pull, filter red
        send 8 tagged red, plain; handlers fail once
        the disks of broker-a fill up, so that it deletes old segments
        delete the topic, and create it again
        send 8 tagged blue, with a timer; handlers succeed
        other topics fill two segments
        the slave of broker-a gets an empty disk
        other topics fill two segments
        switch broker-a over
        the disks of broker-a fill up, so that it deletes old segments
        send 1 tagged blue, plain; handlers succeed
        wait for all repairs, and check
        a member of audit crashes
        the slave of broker-a gets an empty disk
        wait 3 s
    """
    take_steps(steps, seed=24604218)


def test_message_that_kills_its_grpc_client_at_once_becomes_a_dead_letter():
    steps = """
        broker-a is a pair
        a member joins billing: gRPC simple, filter red
        send 1 tagged red, plain; handlers succeed
        send 1 tagged red, plain; handlers kill their process
        send 1 tagged blue, plain; handlers succeed
        delete billing with its offsets, and create it again
        the master (broker-a) dies at the end of a send, and stays down during a check
        a member joins billing: gRPC simple, filter red
        send 1 tagged red, plain; handlers kill their process
        send 8 tagged blue, plain; handlers succeed
    """
    take_steps(steps, seed=88)


def test_filtered_messages_before_a_tentative_start_count_once():
    steps = """
        broker-a is a single broker
        add broker-b
        send 8 tagged red, plain; handlers succeed
        a member joins audit: gRPC simple, filter blue
    """
    take_steps(steps, seed=790000041)


def test_dead_letter_of_a_deleted_topic_leaves_the_lag_exact():
    steps = """
        broker-a is a single broker
        send 1 tagged red, plain; handlers reject them
        a member joins billing: lite exclusive, filter *
        delete the topic, and create it again
        send 1 tagged blue, plain; handlers fail once
        the members of billing stop
    """
    take_steps(steps, seed=790000132)


def test_broker_with_a_lite_topic_that_nobody_has_read_is_not_removed():
    steps = """
        broker-a is a single broker
        a member joins billing: lite exclusive, filter *
        add broker-b
        send 1 tagged blue, plain; handlers succeed
        drain broker-b, and remove it if it holds nothing
        power loss of the master (broker-a), for 8 s
    """
    take_steps(steps, seed=800000041)


def test_start_that_a_consumer_chose_behind_a_tentative_one_counts_as_skipped():
    steps = """
        broker-a is a single broker
        a member joins billing: pop, filter *
        send 8 tagged red, plain; handlers succeed
        send 4 tagged blue, with a timer; handlers succeed
        send 4 tagged blue, with a timer; handlers succeed
        the clock of the master (broker-a) is off by 1 hours, for 15 s
        delete billing with its offsets, and create it again
        add two queues
        send 8 tagged red, with a timer; handlers succeed
        send 1 tagged blue, plain; handlers succeed
        other topics fill two segments
        a write of the slave (broker-a) fails, and it is down for 4 s
        add two queues
        send 8 tagged red, plain; handlers succeed
        send 8 tagged red, plain; handlers succeed
        send 1 tagged blue, with a timer; handlers always fail
        wait for all repairs, and check
        send 8 tagged red, with a timer; handlers succeed
        the clock of the slave (broker-a) is off by -1 hours, for 15 s
        add broker-b
        send 8 tagged red, plain; handlers always fail
        send 8 tagged blue, plain; handlers reject them
    """
    take_steps(steps, seed=800000045)


def test_switchover_to_a_replica_that_has_just_returned_is_not_undone():
    steps = """
        broker-a is a pair
        a member joins billing: pop, filter *
        send 1 tagged red, plain; handlers succeed
        add two queues
        a member joins billing: pop, filter *
        the members of billing stop
        a member joins screens: broadcast, filter *
        wait 3 s
        send back the dead letters of billing with tag *
        send 1 tagged blue, plain; handlers succeed
        wait 3 s
        send back the dead letters of billing with tag *
        wait 3 s
        clean stop of the master (broker-a), for 8 s
        switch broker-a over
    """
    take_steps(steps, seed=810000047)


def test_filtered_messages_that_a_crash_forgot_are_not_exactly_done():
    steps = """
        broker-a is a single broker
        a member joins billing: gRPC push, filter *
        send 8 tagged red, plain; handlers always fail
        a member joins billing: gRPC push, filter blue
        send 8 tagged red, plain; handlers succeed
        power loss of the master (broker-a), for 1 s and again in its recovery
    """
    take_steps(steps, seed=825000159)


def test_returned_dead_letter_that_expires_is_not_exactly_done():
    steps = """
        broker-a is a single broker
        a member joins billing: lite wildcard, filter *
        send 1 tagged red, plain; handlers reject them
        wait 3 s
        the members of billing stop
        send back the dead letters of billing with tag *
        all lite topics expire
    """
    take_steps(steps, seed=845000031)


def test_popped_message_that_a_pull_filters_is_not_exactly_done():
    steps = """
        broker-a is a single broker
        a member joins audit: gRPC simple, filter *
        send 1 tagged red, plain; handlers always fail
        a member joins audit: gRPC simple, filter blue
        send 8 tagged red, plain; handlers succeed
        a member joins audit: ordered pull, filter blue
    """
    take_steps(steps, seed=870000091)


def test_late_ack_does_not_undo_a_reset_to_its_lite_message():
    steps = """
        broker-a is a single broker
        a member joins billing: lite exclusive, filter *
        send 8 tagged blue, plain; handlers fail once
        add broker-b
        kill -9 of the master (broker-a) after the next ack, for 4 s
        send 1 tagged blue, plain; handlers succeed
        one-way cut from the master of broker-a to the consumers, for 8 s
        other topics fill two segments
        reset billing to the first message
    """
    take_steps(steps, seed=870000102)


def test_dead_letter_of_a_deleted_group_counts_in_the_lag_once_it_is_sent_back():
    steps = """
        broker-a is a single broker
        a member joins billing: ordered pull, filter *
        send 1 tagged blue, plain; handlers reject them
        other topics fill two segments
        delete billing with its offsets, and create it again
        a member joins billing: gRPC ordered, filter *
        the members of billing stop
        send back the dead letters of billing with tag *
    """
    take_steps(steps, seed=880000011)


def test_retries_that_a_crash_moves_twice_count_twice_in_the_lag():
    steps = """
        broker-a is a single broker
        a member joins billing: gRPC simple, filter *
        send 1 tagged red, plain; handlers succeed
        a write of the slave (broker-a) fails, and it is down for 1 s
        send 8 tagged red, with a timer; handlers always fail
        wait 3 s
        send back the dead letters of billing with tag *
        wait 8 s
        delete billing with its offsets, and create it again
        a member joins billing: gRPC simple, filter *
        the proxies lose the responses of broker-a, for 8 s
        a member joins billing: gRPC simple, filter *
        a member joins billing: gRPC simple, filter *
        a member of billing crashes
        a member of billing crashes
        wait 3 s
        send back the dead letters of billing with tag *
        an fsync of the master (broker-a) fails, and it is down for 1 s
    """
    take_steps(steps, seed=880000079)


def test_message_that_a_held_pull_filters_after_a_reset_is_not_done():
    steps = """
        broker-a is a single broker
        a member joins billing: ordered pull, filter blue
        send 1 tagged red, plain; handlers succeed
        reset billing to the end
    """
    take_steps(steps, seed=895000041)
