"""Which brokers a topic belongs on, and how its retention is read and written."""

import pytest

from broker_trio.model.settings.placement import (
    NO_TOPIC_RETENTION,
    BrokerRetention,
    place_topic,
    read_retention,
    retention_hours_of,
    retention_text,
)

BROKERS = {
    "a": BrokerRetention(72),
    "b": BrokerRetention(72),
    "week": BrokerRetention(168),
    "month-1": BrokerRetention(720, is_reserved=True),
    "month-2": BrokerRetention(720, is_reserved=True),
    "year": BrokerRetention(8_760, is_reserved=True),
}


@pytest.mark.parametrize(
    ("hours", "expected"),
    [
        (NO_TOPIC_RETENTION, ["a", "b", "week"]),
        (1, ["a", "b"]),
        (72, ["a", "b"]),
        (73, ["week"]),
        (720, ["month-1", "month-2"]),
        (721, ["year"]),
        (8_761, []),
    ],
)
def test_topic_goes_to_the_shortest_retention_that_is_long_enough(hours, expected):
    assert expected == place_topic(hours, BROKERS)


def test_topic_stays_only_on_brokers_that_keep_it_long_enough():
    assert place_topic(720, BROKERS, ["a", "year", "gone"]) == ["month-1", "month-2", "year"]
    assert place_topic(NO_TOPIC_RETENTION, BROKERS, ["year"]) == ["a", "b", "week", "year"]


@pytest.mark.parametrize(
    ("text", "hours"),
    [("30d", 720), (" 30 Days ", 720), ("2w", 336), ("1d12h", 36), ("90min", 2), ("None", 0)],
)
def test_retention_is_read_as_people_write_it_and_never_rounded_down(text, hours):
    assert hours == read_retention(text)


@pytest.mark.parametrize(
    "value", [30, "30", "6m", "11y", "forever", "", "0h", "-3d", "9999d", True]
)
def test_unclear_retention_is_refused_with_an_example(value):
    with pytest.raises(ValueError, match="such as 36h or 30d"):
        read_retention(value)


@pytest.mark.parametrize(
    ("value", "hours"), [("720", 720), ("-1", 0), ("3600000", 0), ("x", 0), ("9" * 5_000, 0)]
)
def test_stored_milliseconds_promise_nothing(value, hours):
    assert hours == retention_hours_of({"reserve.time": value})


def test_whole_days_are_written_as_days():
    assert [retention_text(hours) for hours in (0, 36, 720)] == ["0h", "36h", "30d"]
