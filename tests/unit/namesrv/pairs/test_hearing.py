"""A nameserver reports the age of each master's last request, and keeps a bounded table."""

import pytest

from broker_trio.model.pair import HeardMaster, Hearing, Vitals
from broker_trio.namesrv.pairs.epoch_table import NAMES_MAX
from broker_trio.namesrv.pairs.hearing import MASTERS_MAX, HeardMasters

WELL = Vitals(lease_ms=250)


@pytest.mark.parametrize(
    ("events", "asked_ms", "closed_ms"),
    [
        ([("asked", 1)], 5_000, -1),
        ([("asked", 1), ("asked", 1)], 4_000, -1),
        ([("asked", 1), ("closed", 1)], 5_000, 4_000),
        ([("asked", 1), ("closed", 2)], 5_000, -1),
        ([("asked", 1), ("closed", 1), ("asked", 2)], 3_000, -1),
        ([("asked", 1), ("asked", 2), ("closed", 1)], 4_000, -1),
    ],
)
def test_latest_request_counts(
    events: list[tuple[str, int]], asked_ms: int, closed_ms: int
) -> None:
    """Events on numbered connections come a second apart, and the report after five."""
    heard = HeardMasters(-1.0)
    for now, (what, connection) in enumerate(events):
        if what == "asked":
            heard.asked("pair", "a", WELL, connection, now)
        else:
            heard.closed(connection, now)
    assert Hearing(6_000, {"a": HeardMaster(asked_ms, closed_ms, WELL)}) == heard.report(
        "pair", 5.0
    )
    assert Hearing(6_000, {}) == heard.report("other", 5.0)


def test_least_recently_heard_master_is_dropped() -> None:
    """Each new disk counts as another master."""
    heard = HeardMasters(0.0)
    for now, master in enumerate([*range(MASTERS_MAX), 0, MASTERS_MAX]):
        heard.asked("pair", str(master), WELL, 1, now)
    assert {*range(MASTERS_MAX + 1)} - {1} == {*map(int, heard.report("pair", 9.0).masters)}


def test_the_first_name_is_dropped() -> None:
    """Unauthenticated clients cannot fill the memory with names."""
    heard = HeardMasters(0.0)
    for name in range(NAMES_MAX + 1):
        heard.asked(str(name), "a", WELL, 1, 0.0)
    assert not heard.report("0", 0.0).masters
    assert heard.report("1", 0.0).masters
