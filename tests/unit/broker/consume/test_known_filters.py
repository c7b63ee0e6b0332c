"""The limits of a group's filters make too many messages wait, and never too few."""

import pytest

from broker_trio.broker.consume.known_filters import (
    ABSENT_S,
    SAVED_BYTES_MAX,
    TOPIC_FILTERS_MAX,
    GroupFilters,
    QueueWait,
    ReadQueue,
    decode_filters,
    encode_filters,
)
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.subscription import SQL92, SubscriptionData, build_subscription

WAIT_S = 600
EVERYTHING = SubscriptionData("t")


def with_tags(*expressions: str, has_room: bool = True) -> GroupFilters:
    group = GroupFilters(SubscriptionGroupConfig("g"), WAIT_S)
    for expression in expressions:
        group.note(build_subscription("t", expression), 0.0, has_room=has_room)
    return group


def test_filters_beyond_the_limit_of_a_topic_select_everything():
    tags = [f"tag{number}" for number in range(TOPIC_FILTERS_MAX + 5)]
    kept = [one.sub_string for one in with_tags(*tags).list_differing()]
    assert kept == [*tags[:TOPIC_FILTERS_MAX], "*"]


def test_full_broker_keeps_a_group_that_agrees_as_it_is():
    assert not with_tags("a || b", "b||a", has_room=False).differs
    assert with_tags("a", "b", has_room=False).list_differing()[1] == EVERYTHING


def test_saved_filters_are_read_again():
    filters = [build_subscription("t", 'a > 1 -- "why"\n', SQL92), build_subscription("t", "a||b")]
    assert decode_filters(encode_filters(filters)) == filters
    assert encode_filters([]) == ""


def test_filters_too_long_to_save_select_everything():
    long = build_subscription("t", "a" * SAVED_BYTES_MAX)
    assert decode_filters(encode_filters([long, build_subscription("t", "b")])) == [EVERYTHING]


@pytest.mark.parametrize("text", ["", "{}", '[["t"]]', '[["t", "XPATH", "a"]]'])
def test_wrong_saved_filters_are_refused(text):
    with pytest.raises(ValueError, match=r"not a list of filters|unknown expression type"):
        decode_filters(text)


def test_departed_filter_stays_until_the_group_has_passed_its_messages():
    group = with_tags("a")
    group.note(build_subscription("t", "b"), 1.0, has_room=True)
    group.expire(ABSENT_S, lambda _topic: {0: 7}, lambda _topic, _ends: False)
    assert [known.ends for known in group.topics["t"].values()] == [{0: 7}, None]
    group.expire(ABSENT_S, lambda _topic: {0: 9}, lambda _topic, ends: ends == {0: 7})
    assert not group.differs


def test_next_deployment_gets_a_whole_wait_of_its_own():
    group = with_tags("a", "b")
    over, running = ReadQueue("t", 0), ReadQueue("t", 1)
    group.waits = {over: QueueWait(5, 0.0, WAIT_S), running: QueueWait(5, 1.0, WAIT_S)}
    group.note(build_subscription("t", "b"), WAIT_S, has_room=True)
    assert group.find_longest_wait_s(WAIT_S) == WAIT_S
    group.note(build_subscription("t", "c"), WAIT_S, has_room=True)
    assert list(group.waits) == [running]
