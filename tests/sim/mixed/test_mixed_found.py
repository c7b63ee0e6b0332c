"""Keeps what the mixed simulation has found, each as steps that fail without its fix."""

import pytest

from tests.sim.mixed.mixed_steps import take_steps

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
    take_steps("""
        broker-a is a pair
        a member joins billing: pull, filter *
        at once, a member of billing crashes
        at once, kill -9 of the master (broker-a), for 8 s
        wait 3 s
        send 4 tagged red, plain; handlers succeed
        wait until all sends have ended
        a member joins billing: pull, filter *
    """)


@pytest.mark.parametrize("brokers", ["a single broker", "a pair"])
def test_a_crash_of_the_broker_does_not_undo_a_reset(brokers):
    take_steps(f"""
        broker-a is {brokers}
        a member joins billing: pull, filter *
        send 4 tagged red, plain; handlers succeed
        wait 1 s
        the members of billing stop
        wait 8 s
        reset billing to the first message
        at once, kill -9 of the master (broker-a), for 4 s
    """)


def test_reservations_of_deleted_messages_leave_the_lag_of_a_stopped_group():
    take_steps("""
        broker-a is a single broker
        a member joins billing: pop, filter *
        send 1 tagged red, plain; handlers take 45 s
        at once, wait until billing gets the next message
        a member of billing crashes
        other topics fill two segments
        the old segments of broker-a expire
    """)


def test_filtered_messages_do_not_count_as_done_after_a_crash():
    take_steps("""
        broker-a is a single broker
        a member joins billing: pop, filter red
        wait 1 s
        send 1 tagged blue, plain; handlers succeed
        wait 1 s
        kill -9 of the master (broker-a), for 1 s
    """)


def test_a_commit_from_a_deleted_topic_does_not_bring_its_messages_into_the_new_balance():
    take_steps("""
        broker-a is a single broker
        a member joins billing: ordered pull, filter *
        send 4 tagged red, plain; handlers fail once
        delete the topic, and create it again
        send 1 tagged red, plain; handlers succeed
    """)


def test_messages_that_the_other_replica_has_filtered_do_not_count_as_done():
    take_steps("""
        broker-a is a pair
        a member joins billing: pull, filter blue
        wait 3 s
        send 4 tagged red, plain; handlers succeed
        clean stop of the master (broker-a), for 1 s
    """)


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
        at once, {change_of_master}
    """)


def test_what_a_member_read_and_left_without_a_commit_does_not_count_as_done():
    take_steps("""
        broker-a is a single broker
        a member joins audit: pull, filter *
        delete the topic, and create it again
        send 1 tagged blue, plain; handlers take 45 s
        the members of audit stop
    """)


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
    take_steps("""
        broker-a is a single broker
        a member joins billing: gRPC simple, filter *
        a member joins billing: gRPC simple, filter *
        add broker-b
        a member joins audit: gRPC simple, filter *
        at once, the members of audit stop
        send 8 tagged red, plain; handlers succeed
    """)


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


def test_crashes_use_up_no_attempts_of_the_later_messages_of_a_lite_topic():
    take_steps("""
        broker-a is a single broker
        a member joins billing: lite exclusive, filter *
        send 8 tagged red, plain; handlers fail once
        send 1 tagged red, plain; handlers kill their process
    """)


def test_a_recreated_topic_that_begins_at_zero_again_skips_nothing():
    take_steps("""
        broker-a is a single broker
        a member joins billing: pull, filter *
        send 8 tagged red, plain; handlers succeed
        wait for all repairs, and check
        delete the topic, and create it again
        wait 55 s
        the members of billing stop
        other topics fill two segments
        the old segments of broker-a expire
        wait 3 s
        send 16 tagged red, plain; handlers succeed
    """)


def test_filtered_messages_before_a_tentative_start_count_once():
    take_steps("""
        broker-a is a single broker
        add broker-b
        send 8 tagged red, plain; handlers succeed
        a member joins audit: gRPC simple, filter blue
    """)


def test_dead_letter_of_a_deleted_topic_leaves_the_lag_exact():
    take_steps("""
        broker-a is a single broker
        send 1 tagged red, plain; handlers reject them
        a member joins billing: lite exclusive, filter *
        delete the topic, and create it again
        send 1 tagged blue, plain; handlers fail once
        the members of billing stop
    """)


def test_broker_with_a_lite_topic_that_nobody_has_read_is_not_removed():
    take_steps("""
        broker-a is a single broker
        a member joins billing: lite exclusive, filter *
        add broker-b
        send 1 tagged blue, plain; handlers succeed
        drain broker-b, and remove it if it holds nothing
        power loss of the master (broker-a), for 8 s
    """)


def test_filtered_messages_that_a_crash_forgot_are_not_exactly_done():
    take_steps("""
        broker-a is a single broker
        a member joins billing: gRPC push, filter *
        send 8 tagged red, plain; handlers always fail
        a member joins billing: gRPC push, filter blue
        send 8 tagged red, plain; handlers succeed
        power loss of the master (broker-a), for 1 s and again in its recovery
    """)


def test_returned_dead_letter_that_expires_is_not_exactly_done():
    take_steps("""
        broker-a is a single broker
        a member joins billing: lite wildcard, filter *
        send 1 tagged red, plain; handlers reject them
        wait 3 s
        the members of billing stop
        send back the dead letters of billing with tag *
        all lite topics expire
    """)


def test_popped_message_that_a_pull_filters_is_not_exactly_done():
    take_steps("""
        broker-a is a single broker
        a member joins audit: gRPC simple, filter *
        send 1 tagged red, plain; handlers always fail
        a member joins audit: gRPC simple, filter blue
        send 8 tagged red, plain; handlers succeed
        a member joins audit: ordered pull, filter blue
    """)


def test_late_ack_does_not_undo_a_reset_to_its_lite_message():
    take_steps("""
        broker-a is a single broker
        a member joins billing: lite exclusive, filter *
        send 1 tagged red, plain; handlers succeed
        at once, wait until billing gets the next message
        at once, one-way cut from the consumers to the master of broker-a, for 4 s
        reset billing to the first message
    """)


def test_dead_letter_of_a_deleted_group_counts_in_the_lag_once_it_is_sent_back():
    take_steps("""
        broker-a is a single broker
        a member joins billing: ordered pull, filter *
        send 1 tagged blue, plain; handlers reject them
        other topics fill two segments
        delete billing with its offsets, and create it again
        a member joins billing: gRPC ordered, filter *
        the members of billing stop
        send back the dead letters of billing with tag *
    """)


def test_retries_that_a_crash_moves_twice_count_twice_in_the_lag():
    take_steps("""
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
    """)


def test_dead_letters_can_be_listed_after_a_restore_has_lost_their_topic():
    take_steps("""
        broker-a is a single broker
        a member joins billing: pop, filter *
        back broker-a up
        send 1 tagged red, plain; handlers reject them
        wait for all repairs, and check
        broker-a loses all disks, and is restored from its backup
    """)


@pytest.mark.parametrize(("kind", "rejected_before"), [("lite wildcard", 4), ("ordered pull", 5)])
def test_deleted_dead_letters_of_a_deleted_topic_are_not_exactly_dead(kind, rejected_before):
    take_steps(f"""
        broker-a is a single broker
        a member joins billing: {kind}, filter *
        send {rejected_before} tagged red, plain; handlers reject them
        wait for all repairs, and check
        other topics fill two segments
        the old segments of broker-a expire
        wait for all repairs, and check
        delete the topic, and create it again
        wait 55 s
        send 4 tagged red, plain; handlers succeed
        send 1 tagged red, plain; handlers reject them
    """)


def test_dead_letters_that_a_reset_has_skipped_do_not_hide_a_popped_retry():
    take_steps("""
        broker-a is a single broker
        a member joins billing: gRPC ordered, filter *
        send 4 tagged red, plain; handlers reject them
        wait for all repairs, and check
        the members of billing stop
        wait 45 s
        reset billing to the first message
        reset billing to the end
        a member joins billing: gRPC ordered, filter *
        send 1 tagged red, plain; handlers take 45 s
        at once, wait until billing gets the next message
        a member of billing crashes
    """)
