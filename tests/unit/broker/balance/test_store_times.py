"""Offsets in the log as moments: what a mark a second knows."""

from broker_trio.broker.balance.store_times import TRIM, StoreTimes


def marked(*marks: tuple[int, int]) -> StoreTimes:
    """(end, now) of some polls."""
    found = StoreTimes(TRIM)
    for end, now_ms in marks:
        found.note(end, now_ms)
    return found


def test_an_offset_has_the_moment_of_the_last_mark_before_it() -> None:
    """Nothing is known in front of the first one; what lies at a mark came after it was made."""
    marks = marked((100, 1_000), (200, 2_000), (300, 3_000))
    reported = [marks.stored_since(offset) for offset in (0, 99, 100, 199, 200, 299, 300, 9_000)]
    assert reported == [None, None, 1_000, 1_000, 2_000, 2_000, 3_000, 3_000]
    assert marks.begin == 100
    assert StoreTimes().stored_since(0) is None
    assert StoreTimes().begin > 1 << 60


def test_a_log_that_stands_still_has_one_mark() -> None:
    """Its moment goes on: whatever comes now is young, whenever the log moved last."""
    marks = marked(*((100, now_ms) for now_ms in range(0, 3_600_000, 1_000)))
    assert marks.stored_since(100) == 3_599_000
    assert marks.unread(100) is None, "nothing lies there"


def test_mark_takes_the_store_time_of_its_record() -> None:
    """Where that cannot be read any more, the mark before it counts."""
    marks = marked((100, 1_000), (200, 2_000), (300, 3_000))
    assert marks.unread(250) == 100
    marks.note_store_time(400)
    assert marks.unread(250) == 200
    marks.note_store_time(None)
    assert marks.unread(250) is None, "300 is not there to be read"
    assert [marks.stored_since(offset) for offset in (150, 200, 299, 300)] == [400, 400, 400, 3_000]
    assert marks.unread(301) == 300


def test_a_cut_log_forgets_all() -> None:
    """Other records come to the offsets that it gives up."""
    marks = marked((100, 1_000), (200, 2_000))
    marks.note_store_time(900)
    marks.note(150, 3_000)
    assert [marks.stored_since(offset) for offset in (120, 150, 400)] == [None, 3_000, 3_000]
    assert marks.unread(151) == 150


def test_marks_have_a_limit() -> None:
    """The oldest go; what was read of the others stays read."""
    marks = marked(*((offset, offset) for offset in range(TRIM)))
    for offset in range(TRIM):
        marks.note_store_time(offset + 7)
    marks.note(TRIM, 1)
    assert marks.begin == TRIM
    assert marks.unread(TRIM) is None
    assert marks.unread(TRIM + 1) == TRIM
    assert marks.stored_since(TRIM - 1) is None
