"""The offsets of a group's tags never claim a message that a tag has not had."""

import pytest

from broker_trio.broker.groups.tags import (
    EXPRESSIONS_MAX,
    SEPARATE_MAX,
    UNSELECTED_MAX,
    GivenBack,
    SavedTags,
    Tag,
    TagState,
    TagTable,
    TopicTags,
    split_filter,
)
from broker_trio.model.subscription import build_subscription

RED, BLUE = Tag("T", "TAG", "red"), Tag("T", "TAG", "blue")


def tags_of(*states: TagState) -> TopicTags:
    return TopicTags(SavedTags(list(states)))


@pytest.mark.parametrize(("count", "parts"), [(SEPARATE_MAX, SEPARATE_MAX), (SEPARATE_MAX + 1, 1)])
def test_long_filter_counts_as_one_tag_in_any_order(count, parts):
    names = [f"t{number}" for number in range(count)]
    forward, backward = (build_subscription("T", "||".join(one)) for one in (names, names[::-1]))
    assert len(split_filter(forward)) == parts
    assert split_filter(forward) == split_filter(backward)


def test_cut_queue_lowers_only_the_offsets_beyond_its_end():
    red, blue = TagState(RED, starts={0: 9, 1: 9}, stops={0: 7}), TagState(BLUE, stops={0: 3})
    tags = tags_of(red, blue)
    assert [tags.clamp(0, 5), tags.clamp(0, 5), tags.clamp(2, 0)] == [True, False, False]
    assert (red.starts, red.stops, blue.starts, blue.stops) == ({0: 5, 1: 9}, {0: 5}, {}, {0: 3})


def test_group_that_goes_back_makes_a_tag_miss_what_it_had():
    red = TagState(RED, stops={0: 2}, given_back={0: GivenBack(9, (2, 7))})
    tags = tags_of(red)
    assert [tags.stop([RED], 0, 9), tags.stop([RED], 0, 5)] == [False, True]
    assert [offset for offset in range(9) if red.has_had(0, offset, 2)] == [0, 1, 3, 4]


def test_deletion_moves_only_the_stops_before_it():
    tags = tags_of(TagState(RED, stops={0: 2, 1: 2}), TagState(BLUE, stops={0: 8}))
    for count in (3, 1):
        tags.pass_deleted(0, 5, count)
    assert (tags.find_stops(0), tags.find_stops(1)) == ({RED: 5, BLUE: 8}, {RED: 2})
    assert tags.expired == {0: 4}


@pytest.mark.parametrize(("kind", "kept"), [("TAG", UNSELECTED_MAX), ("SQL92", EXPRESSIONS_MAX)])
def test_only_the_oldest_unselected_tags_are_forgotten(kind, kept):
    unselected = [TagState(Tag("T", kind, f"n{number}")) for number in range(kept + 3)]
    tags = tags_of(TagState(RED, is_selected=True), TagState(BLUE), *unselected)
    assert tags.make_room(0, kept={BLUE}) == unselected[:3]
    assert len(tags.states) == kept + 2


def test_group_keeps_its_other_topics_when_one_is_forgotten():
    table = TagTable()
    for key in ("T@G", "U@G"):
        table.put(key, TopicTags())
    table.put("T@G", None)
    assert [(group, topic) for group, topic, _ in table.items()] == [("G", "U")]
    table.put("U@G", None)
    assert (table.groups, table.revisions) == ({}, {})
