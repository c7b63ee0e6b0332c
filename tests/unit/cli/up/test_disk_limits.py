"""The disk limits that `up` gives its brokers."""

import pytest

from broker_trio.cli.up.disk_limits import choose_disk_limits
from broker_trio.runtime.seams import Usage


def test_brokers_on_a_nearly_full_disk_leave_a_tenth_of_what_was_free() -> None:
    assert choose_disk_limits(Usage(total=1_000, free=50), {}) == pytest.approx(
        {
            "disk_used_ratio_delete": 0.9875,
            "disk_used_ratio_force": 0.9925,
            "disk_used_ratio_refuse": 0.995,
        }
    )


def test_disk_with_room_keeps_the_defaults() -> None:
    assert choose_disk_limits(Usage(total=1_000, free=300), {}) == {}


def test_limit_from_the_environment_is_not_contradicted() -> None:
    environ = {"BROKER_TRIO__STORE__DISK_USED_RATIO_REFUSE": "0.97"}
    assert choose_disk_limits(Usage(total=1_000, free=50), environ) == {}
