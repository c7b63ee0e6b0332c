"""What each release can do, as the playbooks ask it."""

import pytest

from playbooks.plugins.module_utils import rmq_features
from playbooks.plugins.module_utils.rmq_cli import CommandResult
from tests.unit.playbooks.playbooks import inventory_module


@pytest.mark.parametrize(
    ("release", "other", "is_older"),
    [
        ("0.9.0-ff", "0.10.0-0a", True),
        ("0.7.0-ff", "0.7.1-0a", True),
        ("0.7.0-0a", "0.7.0-99", False),
        ("0.7.0-0a", "0.7", False),
        ("", "0.7", False),
        ("0.7.0-0a", "", False),
    ],
)
def test_releases_are_ordered_by_version_alone(release: str, other: str, is_older: bool) -> None:
    assert rmq_features.is_older(release, other) is is_older


@pytest.mark.parametrize("minor", range(4, 13))
def test_features_begin_with_the_release_of_their_settings(minor: int) -> None:
    release = f"0.{minor}.0-0a"
    lacking = inventory_module("releases").lacking_settings("broker", release)
    assert rmq_features.has_accounts(release) == ("auth" not in lacking)
    assert rmq_features.has_automatic_failover(release) == ("replication.takeover" not in lacking)


def test_wrong_value_is_not_taken_for_an_older_release() -> None:
    result = CommandResult(2, None, "Error: Invalid value for '--retention'")
    assert (result.lacks_option, result.lacks_command) == (False, False)
