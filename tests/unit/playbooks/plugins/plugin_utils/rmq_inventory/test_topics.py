"""No key of a topic, a consumer group or an account is ignored in silence."""

import re
from typing import Any

import pytest

from broker_trio.model.settings.attribute_values import Kind
from broker_trio.model.settings.declared_entries import ALIASES, STRUCTS
from tests.unit.playbooks.inventories import pair_of
from tests.unit.playbooks.playbooks import filters, page_of
from tests.unit.playbooks.secured_fleet import Running
from tests.unit.playbooks.tasks import find_task

f = filters()
GROUPS = "groups_of_consumers"


def test_preflight_refuses_unknown_keys_and_names_the_nearest() -> None:
    hostvars, groups = pair_of(0, 1)
    hostvars["ns1"] |= {
        "topics": [{"name": "chats", "queue": 16}, {"name": "audit", "retension": "30d"}],
        GROUPS: [{"name": "bots", "lite_parent": "chats", "mode": "wildcard"}],
    }
    assert f.cluster_problems(hostvars, groups) == [
        "topics: chats: unknown key queue, is it queues?",
        "topics: audit: unknown key retension, is it retention?",
        "groups_of_consumers: bots: unknown key mode, is it lite_mode?",
    ]


def test_key_without_a_near_one_gets_the_list_of_keys() -> None:
    (problem,) = f.topic_problems({"topics": [{"name": "a", "owner": "shop"}]})
    assert "unknown key owner; make it a comment, or write one of name, " in problem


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
    base = {"name": "a", "lite": True} if variable == "topics" else {"name": "a"}
    assert [base | meant] == f.normalized_entries([base | written], variable)


@pytest.mark.parametrize(
    ("variable", "entry", "cause"),
    [
        ("topics", {"topic": "a"}, "has no name"),
        ("topics", "orders", "'orders' is not a dictionary"),
        ("topics", {"name": "a", "queues": 8, "read_queues": 16}, "16 contradicts queues: 8"),
        (
            "topics",
            {"name": "a", "write-queues": 2, "write_queues": 4},
            "4 contradicts write-queues: 2",
        ),
        ("topics", {"name": "a", "lite_expiration": 720}, "'720' is not a duration"),
        ("topics", {"name": "a", "lite_expiration": "1M"}, "could be minutes or months"),
        ("topics", {"name": "a", "lite_expiration_minutes": "1M"}, "could be minutes or months"),
        ("topics", {"name": "a", "retention": "ask finance"}, "is not a retention"),
        ("topics", {"name": "a", "retention": "120M"}, "could be minutes or months"),
        ("topics", {"name": "a b"}, "a b"),
        ("topics", {"name": "a", "queues": 0}, "queues: '0' is not a number from 1"),
        ("topics", {"name": "a", "queues": True}, "'True' is not a number"),
        ("topics", {"name": "a", "write_queues": 9}, "no consumer could read"),
        ("topics", {"name": "a", "perm": "x"}, "'x' is none of r, rw, w"),
        ("topics", {"name": "a", "state": "gone"}, "'gone' is none of absent, present"),
        ("topics", {"name": "a", "lite_expiration": "1h"}, "needs lite: true"),
        (GROUPS, {"name": "a", "lite_mode": "wildcard"}, "lite_mode needs lite_parent"),
        (GROUPS, {"name": "a", "lite_parent": "b", "filter_wait": 0}, "has no filters"),
        (GROUPS, {"name": "a", "disable": True, "enabled": True}, "contradicts disable: True"),
        (GROUPS, {"name": "a", "filter_wait": "soon"}, "filter_wait: 'soon'"),
    ],
)
def test_entry_with_a_mistake_is_refused_and_never_applied(
    variable: str, entry: Any, cause: str
) -> None:
    with pytest.raises(ValueError, match=cause):
        f.normalized_entries([entry], variable)
    hostvars, groups = pair_of(0, 1)
    hostvars["ns1"][variable] = [entry]
    (problem,) = f.cluster_problems(hostvars, groups)
    assert cause in problem
    task = find_task("topics.yml", "Fail if an entry has a mistake", "fail_msg")
    given = {"hostvars": hostvars, "groups": groups, "inventory_hostname": "ns1"}
    assert task.evaluate("fail_msg", given) == problem


@pytest.mark.parametrize("kind", STRUCTS)
def test_every_known_key_is_documented(kind: Kind) -> None:
    documented = {"name", *re.findall(r"`(\w+)", page_of("topics.yml"))}
    assert {*STRUCTS[kind].__struct_fields__, *ALIASES[kind]} <= documented


def test_entry_may_be_repeated_but_not_contradicted() -> None:
    assert f.topic_problems({"topics": [{"name": "a"}, {"name": "a"}]}) == []
    topics = [{"name": "a"}, {"name": "a", "state": "absent"}]
    assert f.topic_problems({"topics": topics}) == ["topics: a: two entries differ; merge them"]


@pytest.mark.parametrize(
    ("topics", "groups", "ends"),
    [([], None, True), ([{"name": "a"}], [], False), ([], [{"name": "a"}], False)],
)
def test_playbook_does_nothing_only_if_nothing_is_declared(
    topics: Any, groups: Any, ends: bool
) -> None:
    task = find_task("topics.yml", "End here", "when")
    assert task.evaluate("when", {"topics": topics, GROUPS: groups}) is ends


@pytest.mark.parametrize(
    ("keys", "unknown"),
    [({"alow": []}, "alow"), ({"allow": [{"topik": "a", "actions": ["Pub"]}]}, "topik")],
)
def test_unknown_key_of_an_account_is_refused(keys: Any, unknown: str) -> None:
    assert unknown in Running(accounts=[{"name": "shop", "secret": "s" * 20, **keys}]).problems()


def test_summary_names_a_group_that_stays_paused() -> None:
    hostvars, groups = pair_of(0, 1)
    hostvars["ns1"]["applied_groups"] = {"paused": ["odd|h"]}
    summary = f.deployment_summary(hostvars, groups, "0.13.0-0a")
    assert [line for line in summary if "paused" in line] == [
        "warning: group odd|h stays paused: broker-trio group resume 'odd|h'"
    ]


def test_site_applies_topics_on_a_host_that_preflight_has_found_deployed() -> None:
    deployed = {"facts": {"release": "0.14.0-aa", "security": {"programs": {"nameserver": {}}}}}
    given = {
        "hostvars": {"new": {"host_now": {"facts": {}}}, "old": {"host_now": deployed}},
        "ansible_play_hosts": ["new", "old"],
    }
    task = find_task("topics.yml", "Apply topics", "delegate_to")
    assert task.evaluate("delegate_to", given) == "old"
