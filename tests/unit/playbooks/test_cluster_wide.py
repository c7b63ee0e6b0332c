"""A variable of the whole cluster that differs between hosts is refused by every playbook."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.unit.playbooks.collection import BOOKS, NO_SSH, mine, name_of, play
from tests.unit.playbooks.inventories import Found, pair_with
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, inventory_module, tree

__all__ = ["mine"]  # a fixture

cluster_wide = inventory_module("cluster_wide")
SPECS = inventory_module("variables").specs()
COLLECTIONS = ROOT / ".collections"
OF_ONE_HOST = {
    "runtime_release": "rollback.yml sets it for each host, and preflight asks all of them",
}
"""Variables that a task for all hosts reads, and that may differ."""


def secured_with_export() -> Found:
    hostvars, groups = pair_with(allow_insecure_listen=False, prometheus_export_dir="/srv/export")
    monitors = {name: dict(hostvars["ns1"]) for name in ("m1", "m2")}
    return hostvars | monitors, groups | {"monitors": list(monitors)}


NAMES = sorted(dict(cluster_wide.list_cluster_wide(*secured_with_export())))


def another_value(name: str) -> Any:
    spec = SPECS.get(name, {"type": "list", "elements": "dict"})
    if name.endswith("_mode"):
        return "permissive"
    if name == "prometheus_scrape_interval":
        return "7s"
    by_type = {"int": 1234, "bool": True, "dict": {"a": "/other"}, "list": ["/other"]}
    is_trees = spec.get("elements") == "dict"
    return [{"name": "/other"}] if is_trees else by_type.get(spec["type"], "/other")


@pytest.mark.parametrize("name", NAMES)
def test_a_host_with_another_value_is_named(name: str) -> None:
    hostvars, groups = secured_with_export()
    assert cluster_wide.list_differences(hostvars, groups) == []
    host = dict(cluster_wide.list_cluster_wide(hostvars, groups))[name][-1]
    hostvars[host][name] = another_value(name)
    (line,) = cluster_wide.list_differences(hostvars, groups)
    assert re.match(rf"{name} differs between hosts: .*; .* on {host}\. Set it once", line)
    if name in inventory_module("variables").SECRETS:
        assert "/other" not in line


@pytest.mark.parametrize(
    ("group", "name"),
    [("consoles", "tls_mode"), ("proxies", "vault_inner_secret"), ("monitors", "cluster_name")],
)
def test_a_host_without_nameserver_and_broker_is_compared_too(group: str, name: str) -> None:
    hostvars, groups = secured_with_export()
    hostvars["own"] = hostvars["ns1"] | {name: another_value(name)}
    (line,) = cluster_wide.list_differences(hostvars, groups | {group: ["own"]})
    assert line.startswith(f"{name} differs")


def test_an_unreadable_value_is_not_taken_for_the_others() -> None:
    hostvars, groups = pair_with()
    hostvars["a1"]["cluster_name"] = ["live"]
    (line,) = cluster_wide.list_differences(hostvars, groups)
    assert "unreadable (cluster_name: ['live'] is not a string; write it in quotes) on a1" in line


def test_topics_may_be_set_for_the_nameservers_alone_but_not_for_the_brokers_alone() -> None:
    """topics.yml reads them on a nameserver."""
    for group, expected in (("nameservers", 0), ("brokers", 1)):
        hostvars, groups = pair_with()
        for host in groups[group]:
            hostvars[host]["topics"] = [{"name": "orders"}]
        assert len(cluster_wide.list_differences(hostvars, groups)) == expected


def test_two_spellings_of_one_value_do_not_differ() -> None:
    hostvars, groups = pair_with()
    hostvars["a0"] |= {"auth_mode": "Disabled", "runtime_root": "/opt/broker-trio"}
    assert cluster_wide.list_differences(hostvars, groups) == []


def list_tasks_for_all(node: Any, variables: dict[str, Any], once: bool = False) -> Iterator[Any]:
    """Yield each task with `run_once`, and the variables that its file defines for it."""
    for each in node if isinstance(node, list) else []:
        visible = variables | each.get("vars", {})
        is_once = once or each.get("run_once")
        inner = [each[key] for key in ("tasks", "pre_tasks", "post_tasks", "block") if key in each]
        for tasks in inner:
            yield from list_tasks_for_all(tasks, visible, is_once)
        if is_once and not inner:
            yield each, visible


def list_names_read(node: Any, variables: dict[str, Any], seen: set[str]) -> set[str]:
    code = " ".join(re.findall(r"\{\{.*?\}\}", json.dumps(node)))
    # The first argument of these filters names a field of a list's items.
    for word in re.findall(r"\w+", re.sub(r"(select|reject)attr\('\w+'", "", code)):
        if word not in seen:
            seen.add(word)
            list_names_read(variables.get(word), variables, seen)
    return seen


@pytest.mark.medium
def test_every_variable_that_one_host_reads_for_all_is_compared() -> None:
    computed = tree(PLAYBOOKS / "vars/cluster.yml")
    read = {
        name
        for path in PLAYBOOKS.rglob("*.yml")
        for task, variables in list_tasks_for_all(tree(path), computed)
        for name in list_names_read(task, variables, set())
        if name in SPECS
    }
    assert "cluster_name" in read
    assert read - set(NAMES) == OF_ONE_HOST.keys()


@pytest.mark.slow
@pytest.mark.parametrize("playbook", BOOKS, ids=name_of)
def test_every_playbook_refuses_two_clusters_in_one_inventory(mine: Path, playbook: Path) -> None:
    """Also if `--limit` leaves one of them out, and before any task."""
    (mine / "host_vars").mkdir(exist_ok=True)
    (mine / "host_vars/broker-b1.yml").write_text("cluster_name: live\n")
    words = (name_of(playbook), "-e", "cluster=live pair=broker-a", "--limit", "!broker-b1")
    done = play(COLLECTIONS, mine, *words, "--check", *NO_SSH)
    text = " ".join(done.stdout.split())
    assert done.returncode == 2, text
    assert "cluster_name differs between hosts: 'orders-prod' on ns1, ns2," in text
    assert "; 'live' on broker-b1." in text
    assert "TASK" not in text


@pytest.mark.slow
def test_variables_are_compared_although_the_first_play_has_no_host(mine: Path) -> None:
    """`destroy.yml` begins with the hosts of servers, and `--limit` may name only another."""
    (mine / "host_vars").mkdir(exist_ok=True)
    (mine / "host_vars/broker-b1.yml").write_text("cluster_name: live\n")
    words = ("broker_trio.cluster.destroy", "-e", "cluster=live", "--limit", "monitor1")
    done = play(COLLECTIONS, mine, *words, *NO_SSH)
    assert done.returncode == 2, done.stdout
    assert "cluster_name differs between hosts" in done.stdout
    assert "Callback dispatch" not in done.stdout
