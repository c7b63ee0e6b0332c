"""Times and rates as people write and read them."""

import time
from datetime import UTC, datetime

import click
import pytest

from broker_trio.cli.common.times import Rate
from broker_trio.cli.message import query
from broker_trio.cli.topic.replay import replay
from broker_trio.model.parse.times import read_time
from broker_trio.ops.text import age_text, span_text, time_text

NOW = 1_795_427_640_000


@pytest.mark.parametrize(
    ("text", "per_s"), [("10", 10.0), ("10/s", 10.0), ("600/min", 10.0), ("0.5 / s", 0.5)]
)
def test_a_rate_is_read(text: str, per_s: float) -> None:
    assert Rate()(text) == per_s


@pytest.mark.parametrize("text", ["0", "fast", "-1", "10/moon", "inf"])
def test_invalid_rate_is_refused(text: str) -> None:
    with pytest.raises(click.BadParameter, match="is not a rate"):
        Rate()(text)


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0.0123, "12 ms"), (3.9, "3 s"), (60, "1 min"), (245, "4 min 5 s"), (7_500, "2 h 5 min"),
        (90_000, "1 d 1 h"),
    ],
)  # fmt: skip
def test_a_span_has_two_units(seconds: float, text: str) -> None:
    assert span_text(seconds) == text


def test_ages_and_times_are_empty_when_unset() -> None:
    assert (age_text(0, NOW), time_text(-1)) == ("", "")
    assert age_text(NOW - 3_000, NOW) == "3 s ago"
    assert age_text(NOW + 5_000, NOW) == "in 5 s"
    assert datetime.fromisoformat(time_text(NOW)).astimezone(UTC).year == 2026
    assert time_text(1 << 62).endswith(" ms")


@pytest.fixture
def move_to_zone():
    with pytest.MonkeyPatch.context() as patch:

        def move(zone: str) -> None:
            patch.setenv("TZ", zone)
            time.tzset()

        yield move
    time.tzset()


def ms_of(iso: str) -> int:
    return round(datetime.fromisoformat(iso).timestamp() * 1_000)


@pytest.mark.parametrize("precision", ["minutes", "seconds", "milliseconds"])
def test_printed_time_means_the_same_in_another_zone(move_to_zone, precision) -> None:
    move_to_zone("NST+3:30")
    printed = time_text(NOW, precision)
    move_to_zone("CST-8")
    assert read_time(printed, 0) == NOW


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("2027-01-01", "2027-01-01T00:00+08:00"),
        ("2027-01-01 9:00", "2027-01-01T09:00+08:00"),
        ("2027-01-01 09:00:01.25 UTC", "2027-01-01T09:00:01.250Z"),
        ("2027-01-01 09:00 -05:00", "2027-01-01T14:00Z"),
        ("2027-01-01 09:00:00 +0530", "2027-01-01T03:30Z"),
        ("20270101T090000Z", "2027-01-01T09:00Z"),
        ("Yesterday", "2027-01-09T00:00+08:00"),
        ("yesterday 7:15", "2027-01-09T07:15+08:00"),
        ("yesterday 7:15 UTC", "2027-01-08T07:15Z"),
        ("09:00", "2027-01-10T09:00+08:00"),
        ("09:00Z", "2027-01-09T09:00Z"),
        ("1w", "2027-01-03T02:00+08:00"),
        ("1H30M", "2027-01-10T00:30+08:00"),
    ],
)
def test_time_is_read_as_people_mean_it(move_to_zone, written: str, meant: str) -> None:
    move_to_zone("CST-8")
    assert read_time(written, ms_of("2027-01-10T02:00+08:00")) == ms_of(meant)


def test_seconds_since_1970_that_look_like_a_date_still_work_in_2034() -> None:
    assert read_time("2027010109", ms_of("2034-04-01T00:00Z")) == 2_027_010_109_000


@pytest.mark.parametrize(
    "written", ["1M", "3 M ago", "2027-01-01 09.5", "1.50", "09:00 CST", "1/2/2027", "UTC"]
)
def test_ambiguous_time_is_refused(written: str) -> None:
    with pytest.raises(ValueError, match=r"minutes or months|is not a time"):
        read_time(written, NOW)


@pytest.mark.parametrize(
    "written",
    [
        "2027010109", "202701010900", "2027-01-01 09.30", "2027/1/1 9:00", "2027-01-01 09:00 UTC-5",
        "2027-01-01 UTC", "2027-01-01 +08:00", "2027-01-01+08:00", "2027-01-01#09:00:00:000",
        "tomorrow 7:15", "today",
    ],
)  # fmt: skip
def test_other_form_is_refused_with_the_accepted_ones(written: str) -> None:
    """`fromisoformat` alone would read some of these as another time than was meant."""
    with pytest.raises(ValueError, match=r"is not a time: 10m \(ago\), 09:00, yesterday, 2026-"):
        read_time(written, NOW)


@pytest.mark.parametrize("command", [query, replay])
@pytest.mark.parametrize(("day", "hours"), [("2027-01-01", 24), ("20271031", 25)])
def test_since_and_until_one_day_span_that_whole_day(move_to_zone, command, day, hours) -> None:
    move_to_zone("CET-1CEST,M3.5.0,M10.5.0/3")
    types = {option.opts[0]: option.type for option in command.params}
    assert types["--until"](day) - types["--since"](day) == hours * 3_600_000 - 1
    assert types["--until"]("2027-01-01 00:00") == types["--since"]("2027-01-01")
