"""A tally tells about each passed message whether it may have gone undelivered."""

from broker_trio.broker.groups.queue_tally import FILTER_CHARS_MAX, FILTERS_MAX, QueueTally
from broker_trio.wire.bodies.offsets import UndeliveredRange

RED = frozenset({1})


def test_one_filter_has_one_range_unless_another_has_read_in_between():
    tally = QueueTally(0, seen_to=13)
    tally.add_filtered(2, 3, RED)
    tally.add_filtered(5, 6, RED)
    tally.add_filtered(9, 10, RED, wanted_from=8)
    tally.add_filtered(12, 13, "a = 1", wanted_from=10)
    assert tally.list_undelivered(13) == [
        UndeliveredRange(2, 6, "filtered", codes=[1]),
        UndeliveredRange(9, 10, "filtered", codes=[1]),
        UndeliveredRange(12, 13, "filtered", expression="a = 1"),
    ]


def test_forgotten_and_long_filters_leave_their_messages_unknown():
    tally = QueueTally(0, seen_to=91)
    for number in range(FILTERS_MAX):
        tally.add_filtered(10 * number, 10 * number + 1, frozenset({number}))
    tally.add_filtered(90, 91, "a" * (FILTER_CHARS_MAX + 1))
    unknown = [(one.begin, one.end) for one in tally.list_undelivered(91) if one.cause == "unknown"]
    assert unknown == [(90, 91), (0, 10)]


def test_filtered_range_of_a_stored_tally_without_filters_is_unknown():
    tally = QueueTally(0, seen_to=8, filtered=2, filtered_from=3, filtered_to=8)
    assert tally.list_undelivered(8) == [UndeliveredRange(3, 8, "unknown")]


def test_unseen_messages_are_unknown_also_in_a_group_without_a_filter():
    """Its consumer may have sought past them."""
    tally = QueueTally(0, seen_to=9, unseen=((2, 4),))
    assert [(one.begin, one.end) for one in tally.list_undelivered(12)] == [(2, 4), (9, 12)]


def test_reset_takes_back_what_a_filter_has_rejected_behind_it():
    tally = QueueTally(0, seen_to=8)
    tally.add_filtered(2, 3, RED)
    tally.add_filtered(7, 8, RED)
    tally.rewind(5)
    assert tally.list_undelivered(5) == [
        UndeliveredRange(2, 5, "filtered", codes=[1]),
        UndeliveredRange(0, 5, "unknown"),  # How many of the filtered ones remain is an estimate.
    ]
