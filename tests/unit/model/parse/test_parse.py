"""Tests the parsers of values that people type, whose errors give the value and an example."""

from datetime import datetime, timedelta

import pytest

from broker_trio.model.parse.addresses import read_address, read_addresses
from broker_trio.model.parse.numbers import read_integer
from broker_trio.model.parse.sizes import read_size
from broker_trio.model.parse.text_files import decode_text
from broker_trio.model.parse.times import read_duration, read_time
from broker_trio.model.parse.words import read_boolean, read_list

NOW = 1_795_427_640_000


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("a:9876;b:9876 ", ("a:9876", "b:9876")),
        ("ns1, ns2:1", ("ns1:9876", "ns2:1")),
        ("rocketmq://ns1:9876,ns2/", ("ns1:9876", "ns2:9876")),
        ("RocketMQ://ns1", ("ns1:9876",)),
        ("ns1:9876/", ("ns1:9876",)),
        (["[::1]", "ns2;ns3:5"], ("[::1]:9876", "ns2:9876", "ns3:5")),
        (["ns1:9876", "ns1"], ("ns1:9876",)),
        ("", ()),
    ],
)
def test_addresses_are_read(written, expected):
    """RocketMQ's `;`, commas, blanks, the client's URL; port 9876 where none is written."""
    assert read_addresses(written, 9_876) == expected


@pytest.mark.parametrize(
    ("written", "reason"),
    [
        ("http://ns1:9876", "http:// is not allowed here"),
        ("2001:db8::21:9876", r"in brackets, as in \[2001"),
        ("ns1:0", "port 0"),
        ("ns1:99999", "'99999' is not a port"),
        ("ns1:", "'' is not a port"),
        (":9876", "is not a host"),
        ("me@ns1:9876", "is not a host"),
        ("ns1 9876", "'9876' is not a host"),
    ],
)
def test_invalid_address_is_refused_with_its_reason(written, reason):
    """The message says which part cannot be, so that nobody compares it letter by letter."""
    with pytest.raises(ValueError, match=reason):
        read_addresses(written, 9_876)


def test_an_address_without_a_port_is_refused_where_none_is_usual():
    """Only nameservers have a port that everybody expects."""
    with pytest.raises(ValueError, match="'broker-1' is not host:port"):
        read_address("broker-1")


@pytest.mark.parametrize(
    ("written", "seconds"),
    [
        ("5m", 300), ("5 Minutes", 300), ("1h30m", 5_400), ("1 h 5 min", 3_900), ("250ms", 0.25),
        ("2.5h", 9_000), (7, 7), (timedelta(days=1), 86_400),
    ],
)  # fmt: skip
def test_a_duration_is_read(written, seconds):
    """Text has its unit; a number is seconds."""
    assert read_duration(written) == seconds


@pytest.mark.parametrize("written", ["", "10", "5x", "m", "-5m", "5m!"])
def test_invalid_duration_is_refused(written):
    """So is a number without a unit: it may be seconds or minutes."""
    with pytest.raises(ValueError, match="is not a duration; write"):
        read_duration(written)


@pytest.mark.parametrize(
    "written",
    ["20261222120515", "2026-12-22 12:05:15", "2026-12-22 12:05:15,000"],
)
def test_a_local_time_is_read_in_each_of_its_forms(written):
    """RocketMQ's consumers, logs and people write the same second differently."""
    second = datetime(2026, 12, 22, 12, 5, 15).astimezone()
    assert read_time(written, NOW) == round(second.timestamp() * 1_000)


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("now", NOW), ("30s", NOW - 30_000), ("1.5h", NOW - 5_400_000), ("10 m ago", NOW - 600_000),
        ("1795427640760", 1_795_427_640_760), ("2026-11-23T09:00:00Z", 1_795_424_400_000),
        ("2026-11-23T10:00:00+01:00", 1_795_424_400_000),
    ],
)  # fmt: skip
def test_a_time_is_read(written, expected):
    """That long ago, milliseconds since 1970, or a time with its zone."""
    assert read_time(written, NOW) == expected


def test_seconds_since_1970_are_read():
    """`date +%s` prints ten digits."""
    assert read_time("1795427640", 0) == 1_795_427_640_000


@pytest.mark.parametrize(
    "written",
    ["", "soon", "10", "12345", "10x", "-5m", "2026-13-01", "20261322000000", "123456789012"],
)
def test_invalid_time_is_refused(written):
    """Read as milliseconds, 14 digits would be the year 2612."""
    with pytest.raises(ValueError, match="is not a time"):
        read_time(written, NOW)


@pytest.mark.parametrize(
    ("written", "size"), [(4_096, 4_096), ("64k", 65_536), ("1.5 GiB", 3 << 29), ("1KB", 1_024)]
)
def test_a_size_is_read(written, size):
    """A unit is a power of 1024, with or without its i and B."""
    assert read_size(written) == size


@pytest.mark.parametrize("written", ["", "0.3", "10x", "-1", "many"])
def test_invalid_size_is_refused(written):
    with pytest.raises(ValueError, match="is not a size; write"):
        read_size(written)


def test_booleans_are_words():
    """INI files have text where YAML has booleans."""
    assert [read_boolean(word) for word in ("True", " yes", "on", 1, True)] == [True] * 5
    assert [read_boolean(word) for word in ("false", "NO", "off", 0, False)] == [False] * 5
    with pytest.raises(ValueError, match="'maybe' is neither true nor false"):
        read_boolean("maybe")


def test_lists_are_split():
    """One entry alone is a list of one."""
    assert read_list("/srv/disk1") == ("/srv/disk1",)
    assert read_list("a, b;c,") == ("a", "b", "c")
    assert read_list(["a ", "", "b"]) == ("a", "b")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_text_file_from_windows_is_read(encoding):
    assert decode_text("größe\r\nzwei".encode(encoding)) == "größe\nzwei"


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        ("eins\nzwö".encode("latin-1"), "line 2 is not UTF-8"),
        ("a".encode("utf-16-le"), "zero bytes"),
        ("a".encode("utf-16"), "line 1 is not UTF-8"),
        ("a".encode("utf-32"), "line 1 is not UTF-8"),
    ],
)
def test_a_file_of_another_encoding_is_refused_by_its_cause(data, reason):
    """With what to do: nobody guesses an encoding for the user."""
    with pytest.raises(ValueError, match=f"{reason}; save it as UTF-8"):
        decode_text(data)


def test_integers_are_parsed():
    """INI files have text where YAML has numbers; half a port is none."""
    assert [read_integer(written) for written in (9_876, " 9876 ", 9876.0)] == [9_876] * 3
    for written in ("9876x", "", 1.5, True):
        with pytest.raises(ValueError, match="is not an integer; write digits"):
            read_integer(written)
