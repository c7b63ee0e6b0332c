"""Times and rates as people write and read them."""

from datetime import UTC, datetime

import pytest

from broker_trio.cli.common.times import parse_rate
from broker_trio.ops.text import age_text, span_text, time_text

NOW = 1_795_427_640_000


@pytest.mark.parametrize(
    ("text", "per_s"), [("10", 10.0), ("10/s", 10.0), ("600/min", 10.0), ("0.5 / s", 0.5)]
)
def test_a_rate_is_read(text: str, per_s: float) -> None:
    assert parse_rate(text) == per_s


@pytest.mark.parametrize("text", ["0", "fast", "-1", "10/week"])
def test_invalid_rate_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="not a rate above 0"):
        parse_rate(text)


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
