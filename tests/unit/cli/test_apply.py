"""`topic apply` and `group apply` bring real brokers to a list of entries, or change nothing."""

import json
from collections.abc import Iterator
from typing import Any

import pytest
from click.testing import Result

from broker_trio.model.codes import RequestCode
from broker_trio.wire.headers.admin import DeleteSubscriptionGroupRequestHeader
from tests.unit.cli.live import Live, live

pytestmark = pytest.mark.medium
BOTH = ["broker-a", "broker-b"]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Live]:
    with live(brokers=2) as running:
        yield running


def apply(cluster: Live, kind: str, entries: Any, *more: str, code: int = 0) -> Result:
    return cluster.run(kind, "apply", "-", *more, stdin=json.dumps(entries), code=code)


def converge(cluster: Live, kind: str, **entry: Any) -> None:
    """A dry run changes nothing, a run changes something, and then nothing differs."""
    outputs = [
        json.loads(apply(cluster, kind, [entry], "--json", *more).stdout)
        for more in (["--dry-run"], [], [])
    ]
    assert [(one["changed"], one["done"]) for one in outputs] == [
        (True, False),
        (True, True),
        (False, True),
    ]
    assert outputs[0]["changes"] == outputs[1]["changes"]


def read_topic(cluster: Live, name: str) -> dict[str, tuple[int, int, str]]:
    rows = cluster.json("topic", "route", name)["brokers"]
    return {row["name"]: (row["read_queues"], row["write_queues"], row["perm"]) for row in rows}


def read_group(cluster: Live, name: str, *keys: str) -> list[tuple[Any, ...]]:
    rows = cluster.json("group", "describe", name)["brokers"]
    return [tuple(row.get(key) for key in keys) for row in rows]


def test_topic_is_created_changed_and_deleted(cluster: Live) -> None:
    converge(cluster, "topic", name="orders", queues=4, write_queues=2)
    assert read_topic(cluster, "orders") == dict.fromkeys(BOTH, (4, 2, "rw"))
    converge(cluster, "topic", name="orders", perm="R")
    assert read_topic(cluster, "orders") == dict.fromkeys(BOTH, (8, 8, "r"))
    converge(cluster, "topic", name="orders", state="absent")
    assert "orders" not in cluster.json("topic", "list")["topics"]


def test_output_says_what_differs_on_which_broker(cluster: Live) -> None:
    cluster.run("topic", "create", "half", "--broker", "broker-a", "--perm", "r")
    inventory = "topics:\n  - name: half\nother: 1\n"
    assert cluster.run("topic", "apply", "-", "--dry-run", stdin=inventory).stdout == (
        "dry run: half: perm r -> rw on broker-a; created on broker-b\n"
    )


def test_parent_gets_its_declared_expiration_on_every_broker(cluster: Live) -> None:
    cluster.run("topic", "create", "rooms", "--broker", "broker-a")
    warned = apply(cluster, "topic", [{"name": "rooms", "lite": True}], "--dry-run").stderr
    assert warned.startswith("warning: rooms was a plain topic")
    for minutes in (720, -1):
        converge(cluster, "topic", name="rooms", lite=True, lite_expiration_minutes=minutes)
        parents = cluster.json("topic", "lite")["parents"]
        found = [one["expiration_minutes"] for one in parents if one["topic"] == "rooms"]
        assert found == [minutes, minutes]


@pytest.mark.parametrize("more", [[], ["--dry-run"]])
@pytest.mark.parametrize("keys", [{"queues": 2}, {"perm": "w"}, {"state": "absent"}])
def test_one_refused_entry_stops_them_all(
    cluster: Live, keys: dict[str, Any], more: list[str]
) -> None:
    cluster.run("topic", "create", "full")
    cluster.do(lambda it: it.send("full", b"x", queue=5, broker="broker-a"))
    entries = [{"name": "harmless"}, {"name": "full", **keys}]
    refused = apply(cluster, "topic", entries, "--json", *more, code=3)
    assert "to accept it, give full max_unread: " in refused.stderr
    assert json.loads(refused.stdout)["changes"][1]["loss"]["messages"] > 0
    assert "harmless" not in cluster.json("topic", "list")["topics"]
    assert read_topic(cluster, "full") == dict.fromkeys(BOTH, (8, 8, "rw"))


def test_yes_accepts_any_loss_but_lifts_no_limit(cluster: Live) -> None:
    cluster.run("topic", "create", "doomed")
    cluster.do(lambda it: it.send("doomed", b"x", broker="broker-a"))
    entry = {"name": "doomed", "state": "absent"}
    apply(cluster, "topic", [entry | {"max_unread": 0}], "--yes", code=3)
    apply(cluster, "topic", [entry | {"max_unread": 0, "even_with_messages": True}], code=3)
    assert "accepted: " in apply(cluster, "topic", [entry], "--yes").stderr
    assert "doomed" not in cluster.json("topic", "list")["topics"]


def test_failure_names_its_entry_and_what_was_done_before(cluster: Live) -> None:
    entries = [{"name": "first"}, {"name": "SCHEDULE_TOPIC_XXXX", "queues": 99}]
    failed = apply(cluster, "topic", entries, "--json", code=1)
    output = json.loads(failed.stdout)
    assert (output["changed"], output["stopped_at"]) == (True, "SCHEDULE_TOPIC_XXXX")
    assert [change["name"] for change in output["changes"]] == ["first"]
    assert "stopped at SCHEDULE_TOPIC_XXXX" in failed.stderr


@pytest.mark.parametrize(("kind", "expected"), [("topic", "new:72"), ("group", "new")])
def test_expected_broker_is_planned_for_by_a_dry_run_and_missed_by_a_run(
    cluster: Live, kind: str, expected: str
) -> None:
    entries = [{"name": "spread"}]
    apply(cluster, kind, entries)
    planned = apply(cluster, kind, entries, "--expect", expected, "--dry-run")
    assert planned.stdout == "dry run: spread: created on new\n"
    missed = apply(cluster, kind, entries, "--expect", expected, code=1)
    assert "no replica of new is registered" in missed.stderr


@pytest.mark.parametrize(
    ("entries", "cause"),
    [
        ([{"name": "fine"}, {"name": "a", "retension": "30d"}], "is it retention?"),
        ({"groups_of_consumers": []}, "has no list named topics"),
        (["fine"], "is not a dictionary"),
    ],
)
def test_file_with_a_mistake_changes_nothing(cluster: Live, entries: Any, cause: str) -> None:
    assert cause in apply(cluster, "topic", entries, code=1).stderr
    assert "fine" not in cluster.json("topic", "list")["topics"]


def test_group_is_created_changed_and_deleted(cluster: Live) -> None:
    keys = ("retries", "ordered", "enabled", "filter_wait_s")
    converge(cluster, "group", name="billing", retries=5, enabled=False, filter_wait="10m")
    assert read_group(cluster, "billing", *keys) == [(5, False, False, 600)] * 2
    converge(cluster, "group", name="billing", ordered=True)
    assert read_group(cluster, "billing", *keys) == [(16, True, True, 600)] * 2
    converge(cluster, "group", name="billing", ordered=True, filter_wait=0)
    converge(cluster, "group", name="billing", state="absent")
    assert "billing" not in cluster.json("group", "list")["groups"]


def test_paused_group_stays_paused_and_is_paused_on_a_new_broker(cluster: Live) -> None:
    cluster.run("group", "create", "halted", "--broker", "broker-a")
    cluster.run("group", "pause", "halted", "--yes")

    async def remove_from_second(it: Any) -> None:
        master = (await it.admin.brokers.masters())["broker-b"]
        header = DeleteSubscriptionGroupRequestHeader(group_name="halted", clean_offset=True)
        await it.calls.ask(master, RequestCode.DELETE_SUBSCRIPTIONGROUP, header)

    cluster.do(remove_from_second)
    converge(cluster, "group", name="halted", retries=3)
    assert cluster.json("group", "describe", "halted")["paused_on"] == BOTH
    assert "halted stays paused" in apply(cluster, "group", [{"name": "halted"}]).stdout
    assert cluster.json("group", "describe", "halted")["paused_on"] == BOTH


def test_lite_group_needs_its_parent_except_in_a_dry_run(cluster: Live) -> None:
    entry = {"name": "bots", "lite_parent": "chats"}
    assert "chats does not exist" in apply(cluster, "group", [entry], "--dry-run").stderr
    assert "chats does not exist" in apply(cluster, "group", [entry], code=1).stderr
    cluster.run("topic", "create", "chats", "--lite")
    for mode in ("exclusive", "wildcard", "shared"):
        converge(cluster, "group", **entry, lite_mode=mode)
        found = read_group(cluster, "bots", "lite_parent", "lite_mode", "ordered")
        assert found == [("chats", mode, True)] * 2
