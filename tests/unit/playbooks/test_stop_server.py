"""A replica that leaves keeps its files until the other two are in sync without it."""

import json
from typing import Any

import msgspec
import pytest

from broker_trio.ops.deployment.plan import make_plan
from tests.unit.ops.deployment.surveys import deploy, make_nameservers, make_replicas, make_survey
from tests.unit.playbooks.modules import NS, Played, run
from tests.unit.playbooks.playbooks import PLAYBOOKS
from tests.unit.playbooks.tasks import Task, find_task, list_tasks

pytestmark = pytest.mark.medium

ROLES = {"a:1": "master", "b:1": "slave", "c:1": "learner"}
ADDRESSES = dict(enumerate(ROLES, 1))
STATE = "broker_trio.cluster.rmq_state"
# Each of these lets a run go on although the task has failed, or without it.
LENIENT = {"ignore_errors", "failed_when", "async", "check_mode", "tags", "rescue", "always"}


def plan_removal(leaving: str) -> dict[str, Any]:
    """Return the variables of tasks/stop_server.yml, as the planner and its play give them."""
    staying = {number: one for number, one in ADDRESSES.items() if one != leaving}
    nameservers = make_nameservers(["ns"])
    deployed = [deploy(one) for one in (*nameservers, *make_replicas(ADDRESSES))]
    plan = make_plan(make_survey([*nameservers, *make_replicas(staying)], deployed, ROLES))
    given = {
        "deployment_plan": json.loads(msgspec.json.encode(plan)),
        "inventory_hostname": leaving.partition(":")[0],
        "nameserver_addresses": NS[:1],
    }
    task = find_task("plays/stop.yml", "Stop each server", "loop")
    assert task.entry["ansible.builtin.include_tasks"] == "../tasks/stop_server.yml"
    (stopping,) = task.evaluate("loop", given)
    return given | {task.entry["loop_control"]["loop_var"]: stopping}


def list_waits(given: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the arguments of rmq_state between the replica's stop and the removal of its files."""
    path = PLAYBOOKS / "tasks/stop_server.yml"
    tasks = [task for task in list_tasks(path) if task.evaluate("when", given)]
    stop = next(
        n for n, task in enumerate(tasks) if "ansible.builtin.systemd_service" in task.entry
    )
    removal = next(
        n for n, task in enumerate(tasks) if "remove_replicas.yml" in task.entry.values()
    )
    assert not [key for key in LENIENT if f" {key}:" in path.read_text()]
    return [
        arguments
        for task in tasks[stop:removal]
        if STATE in task.entry
        for arguments in list_arguments(task, given)
    ]


def list_arguments(task: Task, given: dict[str, Any]) -> list[dict[str, Any]]:
    name = task.entry["loop_control"]["loop_var"]
    return [task.evaluate(STATE, given | {name: item}) for item in task.evaluate("loop", given)]


def has_passed(arguments: dict[str, Any], *, is_in_sync: bool) -> bool:
    status = {"in_sync": is_in_sync, "replicas": {}, "instruction": {"text": "it has one copy"}}
    brokers = {"brokers": [{"address": address} for address in ROLES]}
    responses = {
        "pair status broker-a": (int(not is_in_sync), json.dumps(status), ""),
        "cluster list": (0, json.dumps(brokers), ""),
    }
    params = {name: value for name, value in arguments.items() if name != "program"}
    return not run("rmq_state", Played(responses, **params, timeout=0)).get("failed")


@pytest.mark.parametrize("leaving", ROLES, ids=list(ROLES.values()))
def test_files_of_a_replica_go_only_when_the_other_two_are_in_sync(leaving: str) -> None:
    waits = list_waits(plan_removal(leaving))
    assert {wait["address"] for wait in waits} == ROLES.keys() - {leaving}
    for wait in waits:
        assert has_passed(wait, is_in_sync=True)
        assert not has_passed(wait, is_in_sync=False)


def test_check_mode_does_not_wait_for_what_it_has_not_begun() -> None:
    assert list_waits(plan_removal("c:1") | {"ansible_check_mode": True}) == []
