"""Pairs get their retention from the inventory, and its topics get the pairs that fit."""

import tomllib
from typing import Any

import pytest
import yaml

from tests.unit.playbooks.inventories import Found, cluster, pair_of
from tests.unit.playbooks.playbooks import filters

f = filters()
AUDIT = [{"name": "audit", "retention": "30d"}, {"name": "orders"}]


def with_archive(**more: Any) -> Found:
    """Two pairs on the same two hosts."""
    archive = {"broker_name": "archive", "broker_retention": "30d", "broker_reserved": True}
    hosts = {
        f"a{number}": {
            "broker_instances": [
                {"broker_name": "broker-a", "broker_id": number},
                {**archive, "broker_id": 1 - number},
            ],
            **more,
        }
        for number in (0, 1)
    }
    return cluster(**hosts)


def read_files(found: Found) -> list[dict[str, Any]]:
    brokers = f.instances_of(found[0]["a0"])
    return [tomllib.loads(f.broker_toml(*found, "a0", each)) for each in brokers]


def test_pairs_of_one_host_differ_in_retention() -> None:
    found = with_archive(broker_settings={"store": {"retention_hours": "1d"}})
    plain, archive = read_files(found)
    assert (plain["store"]["retention_hours"], "topics" in plain) == (24, False)
    assert (archive["store"]["retention_hours"], archive["topics"]) == (720, {"reserved": True})
    assert f.cluster_problems(*found) == []


def test_commands_learn_each_pairs_retention_and_whether_a_host_is_down() -> None:
    hostvars, groups = with_archive()
    assert f.expected_brokers(hostvars, groups) == [
        {"name": "broker-a", "hours": 72, "reserved": False, "host_down": False},
        {"name": "archive", "hours": 720, "reserved": True, "host_down": False},
    ]
    expected = f.expected_brokers(hostvars, {**groups, "hosts_down": ["a1"]})
    assert [each["host_down"] for each in expected] == [True, True]


@pytest.mark.parametrize(("hours", "fits"), [(720, True), ("30 days", True), ("719", False)])
def test_retention_in_broker_settings_counts_too(hours: object, fits: bool) -> None:
    hostvars, groups = pair_of(0, 1)
    hostvars["ns1"]["topics"] = AUDIT
    hostvars["a0"]["broker_settings"] = {"store": {"retention_hours": 9_000}}
    hostvars["a1"]["broker_settings"] = {"store": {"retention_hours": hours}}
    assert fits == (f.placement_problems(hostvars, groups) == [])


def test_the_lines_of_the_error_make_a_valid_inventory() -> None:
    hostvars, groups = pair_of(0, 1)
    hostvars["ns1"]["topics"] = AUDIT
    for host in groups["brokers"]:
        hostvars[host]["broker_data"] = "/srv/store"
    (problem,) = f.placement_problems(hostvars, groups)
    sentence, _, lines = problem.partition("\n")
    assert "topic audit needs a retention of 30d, and no broker keeps" in sentence
    for host, variables in yaml.safe_load(lines).items():
        hostvars[host] |= variables
    assert f.placement_problems(hostvars, groups) == f.cluster_problems(hostvars, groups) == []
    assert [one["name"] for one in f.expected_brokers(hostvars, groups) if one["reserved"]] == [
        "keep-30d"
    ]


@pytest.mark.parametrize(
    ("topic", "variables", "problem"),
    [
        ({"retention": 30}, {}, ""),
        ({}, {"broker_reserved": "yes"}, "topic t has no retention, and every broker is reserved"),
        ({"retention": "9d", "state": "absent"}, {}, ""),
    ],
)
def test_topic_that_cannot_be_placed_is_named(topic: Any, variables: Any, problem: str) -> None:
    hostvars, groups = cluster(a0={"broker_name": "broker-a", **variables})
    hostvars["ns1"]["topics"] = [{"name": "t", **topic}]
    found = "".join(f.placement_problems(hostvars, groups))
    assert found.startswith(problem)
    assert bool(found) == bool(problem)


@pytest.mark.parametrize(
    ("value", "problem"),
    [("30d", "give both the same"), (720, "broker_retention: '720' is not a retention")],
)
def test_mistake_in_a_pairs_retention_is_refused(value: object, problem: str) -> None:
    hostvars, groups = pair_of(0, 1)
    hostvars["a0"]["broker_retention"] = value
    assert any(problem in line for line in f.cluster_problems(hostvars, groups))
