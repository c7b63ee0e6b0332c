"""No key of a topic, a consumer group or an account is ignored in silence."""

import re
from typing import Any

import pytest

from tests.unit.playbooks.inventories import pair_of
from tests.unit.playbooks.playbooks import PLAYBOOKS, filters, inventory_module, page_of
from tests.unit.playbooks.secured_fleet import Running

f = filters()
GROUPS = "groups_of_consumers"


def test_preflight_and_summary_name_the_nearest_key() -> None:
    hostvars, groups = pair_of(0, 1)
    hostvars["ns1"] |= {
        "topics": [{"name": "chats", "queue": 16, "lite": True, "lite_expiration": "12h"}],
        GROUPS: [{"name": "bots", "lite_parent": "chats", "mode": "wildcard", "retry": 3}],
    }
    summary = f.deployment_summary(hostvars, groups, "0.10.0-0a")
    for lines in (f.preflight_notes(hostvars, groups), summary):
        assert [line.removeprefix("warning: ") for line in lines if "unknown key" in line] == [
            "topics: unknown key queue of 'chats' is ignored, is it queues?",
            "groups_of_consumers: unknown key mode of 'bots' is ignored, is it lite_mode?",
            "groups_of_consumers: unknown key retry of 'bots' is ignored, is it retries?",
        ]
    assert f.cluster_problems(hostvars, groups) == []


def test_key_without_a_near_one_gets_the_list_of_keys() -> None:
    (warning,) = f.unknown_key_warnings([{"name": "a", "owner": "shop"}], "topics")
    assert "owner of 'a' is ignored; the keys are name, " in warning


@pytest.mark.parametrize(
    ("variable", "written", "meant"),
    [
        ("topics", {"lite_expiration": "12h"}, {"lite_expiration_minutes": 720}),
        ("topics", {"lite-expiration": "never"}, {"lite_expiration_minutes": -1}),
        ("topics", {"read-queues": 4, "write-queues": 2}, {"queues": 4, "write_queues": 2}),
        (GROUPS, {"lite-parent": "b", "unordered": True}, {"lite_parent": "b", "ordered": False}),
        (GROUPS, {"filter-wait": "10m"}, {"filter_wait": 600}),
        (GROUPS, {"disable": "yes"}, {"enabled": False}),
        (GROUPS, {"enable": False, "enabled": False}, {"enabled": False}),
    ],
)
def test_command_lines_spelling_is_accepted(variable: str, written: Any, meant: Any) -> None:
    assert [{"name": "a", **meant}] == f.normalized_entries([{"name": "a", **written}], variable)


@pytest.mark.parametrize(
    ("variable", "ignored", "applied", "cause"),
    [
        ("topics", {"read_queues": 16}, {"queues": 8}, "it contradicts queues: 8"),
        ("topics", {"write-queues": 2}, {"write_queues": 4}, "it contradicts write_queues: 4"),
        ("topics", {"lite_expiration": 720}, {}, "'720' is not a duration"),
        (GROUPS, {"disable": True}, {"enabled": True}, "it contradicts enabled: True"),
    ],
)
def test_entry_that_worked_in_0_9_is_applied_as_then_with_a_warning(
    variable: str, ignored: Any, applied: Any, cause: str
) -> None:
    entries = [{"name": "a", **ignored, **applied}]
    assert f.normalized_entries(entries, variable) == [{"name": "a", **applied}]
    hostvars, groups = pair_of(0, 1)
    hostvars["ns1"][variable] = entries
    (key,) = ignored
    assert f"{key} of 'a' is ignored: {cause}" in "\n".join(f.preflight_notes(hostvars, groups))


@pytest.mark.parametrize(
    ("entry", "cause"),
    [
        ({"topic": "a"}, "has no name"),
        ("orders", "'orders' is not a dictionary"),
    ],
)
def test_unreadable_topic_is_never_applied(entry: Any, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        f.normalized_entries([entry], "topics")
    hostvars, groups = pair_of(0, 1)
    hostvars["ns1"]["topics"] = [entry]
    assert cause in "\n".join(f.preflight_notes(hostvars, groups))


@pytest.mark.parametrize(("variable", "item"), [("topics", "topic"), (GROUPS, "consumers")])
def test_every_known_key_is_applied_and_documented(variable: str, item: str) -> None:
    topics = inventory_module("topics")
    applied = set(re.findall(rf"\b{item}\.(\w+)", (PLAYBOOKS / "topics.yml").read_text()))
    assert set(topics.KEYS[variable]) == applied
    documented = {"name", *re.findall(r"`(\w+)", page_of("topics.yml"))}
    assert {*applied, *topics.ALIASES[variable]} <= documented


@pytest.mark.parametrize(
    ("keys", "unknown"),
    [({"alow": []}, "alow"), ({"allow": [{"topik": "a", "actions": ["Pub"]}]}, "topik")],
)
def test_unknown_key_of_an_account_is_refused(keys: Any, unknown: str) -> None:
    assert unknown in Running(accounts=[{"name": "shop", "secret": "s" * 20, **keys}]).problems()


def test_summary_names_a_group_that_stays_paused() -> None:
    hostvars, groups = pair_of(0, 1)
    results = [
        {"consumers": {"name": "odd|h"}, "paused_on": ["broker-a"]},
        {"consumers": {"name": "billing"}, "paused_on": []},
    ]
    hostvars["ns1"]["applied_groups"] = {"results": results}
    summary = f.deployment_summary(hostvars, groups, "0.10.0-0a")
    assert [line for line in summary if "paused" in line] == [
        "warning: group odd|h stays paused: broker-trio group resume 'odd|h'"
    ]
