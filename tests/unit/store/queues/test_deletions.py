"""Exactly the records of deleted queues are dead, also after a merge, a cut or retention."""

from broker_trio.store.entry import Entry
from broker_trio.store.queues.deletions import Deletions

SOME = Deletions(
    floors={"T": {0: 10, 1: 50}}, floor=30, topics_known_to=60, topics={"a": 20, "b": 70}
)


def test_record_lives_from_the_floor_of_its_queue_and_so_does_its_placeholder():
    for queue_id, floor in {0: 10, -1: 10, 1: 50, -2: 50, 2: 30}.items():
        dead, living = (Entry("T", queue_id, 0, at, 1, 0, 0, 0, b"") for at in (floor - 1, floor))
        assert SOME.living([dead, living]) == [living]
    assert (SOME.end(), Deletions().end(), Deletions().topics_known_to) == (50, 0, 0)


def test_merge_keeps_the_later_deletion_of_each_queue_and_topic():
    other = Deletions(
        floors={"T": {1: 55}, "U": {0: 5}}, floor=20, topics={"a": 25, "b": 1, "c": 1}
    )
    for both in (SOME.joined(other), other.joined(SOME)):
        assert (both.floors, both.floor) == ({"T": {0: 20, 1: 55}, "U": {0: 30}}, 30)
        assert both.topics == {"a": 25, "b": 70, "c": 1}


def test_newest_deletions_are_kept_and_empty_ones_are_not():
    more = SOME.with_topics({"c": 40, "d": 5, "empty": 0})
    assert (len(more.topics), more.newest_topics(3)) == (4, {"a": 20, "b": 70, "c": 40})
    assert SOME.undone({"a": 0, "b": 7}).topics == {"b": 7}


def test_living_queues_are_spared_by_a_general_floor():
    spared = SOME.except_living([("U", 0)], 40)
    assert (spared.floors, spared.floor) == ({"T": {1: 50}, "U": {0: 0}}, 40)


def test_records_after_a_cut_are_not_dead():
    assert SOME.cut(25) == Deletions(
        floors={"T": {0: 10, 1: 25}}, floor=25, topics_known_to=25, topics={"a": 20, "b": 25}
    )


def test_deletion_is_forgotten_only_once_its_records_have_left_the_log():
    assert SOME.expired(19) == SOME.expired(29, kept_topics={"a"}) == SOME
    assert SOME.expired(20).topics == {"b": 70}
    assert (SOME.expired(30).floors, SOME.expired(30).floor) == ({"T": {1: 50}}, 0)
    assert SOME.expired(50).floors == {}
