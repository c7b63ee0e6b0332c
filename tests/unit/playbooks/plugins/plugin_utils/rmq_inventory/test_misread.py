"""Preflight warns of values that the playbooks would read otherwise than they were meant."""

import pytest
import yaml

from tests.unit.playbooks.inventories import pair_of
from tests.unit.playbooks.playbooks import filters

f = filters()


def list_new_notes(*lines: str) -> list[str]:
    """The notes that one line of YAML for each of the first brokers adds."""
    hostvars, groups = pair_of(0, 1)
    before = f.preflight_notes(hostvars, groups)
    for host, line in zip(groups["brokers"], lines, strict=False):
        hostvars[host] |= yaml.safe_load(line)
    return [note for note in f.preflight_notes(hostvars, groups) if note not in before]


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (
            "broker_restore_drill_schedule: 23:30",
            'number 1410; write it in quotes, such as "23:30"',
        ),
        ("broker_backup_schedule: 3:00", 'such as "3:00"'),
        ("broker_backup_schedule: 23:30:00", "number 84600; write it in quotes"),
        ("node_exporter_version: 1.10", "node_exporter_version was read as the number 1.1;"),
        ("cluster_name: 0123", "cluster_name was read as the number 83;"),
    ],
)
def test_text_that_yaml_has_made_a_number_gets_a_warning(line: str, words: str) -> None:
    (note,) = list_new_notes(line)
    assert words in note


@pytest.mark.parametrize(
    "line",
    [
        "broker_backup_schedule: '23:30'",
        "broker_backup_schedule: 03:00",
        "prometheus_retention_size: 0",
    ],
)
def test_value_that_is_read_as_written_gets_no_warning(line: str) -> None:
    assert list_new_notes(line) == []


@pytest.mark.parametrize("other", ["Zone-A", "zone_a"])
def test_two_spellings_of_a_zone_do_not_pass_for_two_zones(other: str) -> None:
    spelling, crowding, _unnamed = list_new_notes("base_zone: zone-a", f"base_zone: {other}")
    assert spelling.startswith(f"zone {other} of ")
    assert crowding.startswith("zone zone-a holds both replicas")
