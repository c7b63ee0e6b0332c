"""The reasons with which `health` fails, and which `status` shows."""

import json
from typing import Any

from broker_trio.model.pair import PairState
from tests.unit.client.admin.pairs.views import printed, replica, view
from tests.unit.playbooks.playbooks import PLAYBOOKS, filters, tree

f = filters()
GROUPS = {"nameservers": ["mq-1"], "brokers": ["mq-1", "mq-2"]}
FINE = {"missing": [], "causes": []}
STOPPED = {"missing": ["any words"], "causes": ["no_response"]}
NO_SSH = {"unreachable": True, "msg": "no\n route"}


def checked(first: dict[str, Any], second: dict[str, Any], nameserver: Any = FINE) -> Any:
    """The hosts' variables with these results of the two brokers and the nameserver."""
    hostvars = {}
    for number, result in enumerate((first, second)):
        host = f"mq-{number + 1}"
        variables = {"inventory_hostname": host, "ansible_host": host, "cluster_name": "c"}
        variables |= {"broker_name": "broker-a", "broker_id": number}
        (instance,) = f.instances_of(variables)
        hostvars[host] = variables | {
            "host_read": {"facts": {}},
            "health_nameserver": {"skipped": True} if number else nameserver,
            "health_brokers": {"results": [{**result, "broker_each": instance}]},
        }
    return hostvars


def problems(hostvars: Any) -> list[str]:
    return list(f.health_problems(hostvars, list(hostvars), GROUPS))


def report(hostvars: Any, loss_playbook: str = "") -> dict[str, Any]:
    return dict(f.health_report(hostvars, GROUPS, loss_playbook))


def test_cluster_passes_if_every_server_was_found_well() -> None:
    assert problems(checked(FINE, FINE)) == []
    assert report(checked(FINE, FINE)) == {
        "passed": True,
        "problems": [],
        "lines": ["health check: passed"],
    }


def test_health_takes_no_silence_for_a_response() -> None:
    crashed, down, advice = problems(checked({"failed": True, "msg": "MODULE FAILURE"}, NO_SSH))
    assert crashed == "broker-a/1 on mq-1: cannot be asked: MODULE FAILURE"
    assert down == "broker-a/2 on mq-2: cannot be asked: no route"
    assert advice.startswith("next: start mq-2, ")


def test_status_does_not_pass_a_host_whose_check_it_skipped() -> None:
    hostvars = checked(FINE, {"skipped": True})
    hostvars["mq-2"]["host_read"] = NO_SSH
    assert report(hostvars) == {
        "passed": False,
        "problems": ["mq-2: cannot be asked: no route"],
        "lines": ["health check: failed"],
    }
    hostvars["mq-2"]["host_read"] = {"failed": True, "msg": "no sudo"}
    assert report(hostvars)["lines"] == ["health check: failed", "  mq-2: cannot be asked: no sudo"]


def test_stopped_servers_are_named_with_their_units() -> None:
    hostvars = checked(FINE, STOPPED, STOPPED)
    reasons = ["the nameserver on mq-1: any words", "broker-a/2 on mq-2: any words"]
    starts = (
        "systemctl start broker-trio-nameserver.service on mq-1, "
        "systemctl start broker-trio-broker@broker-a-2.service on mq-2"
    )
    site = "ansible-playbook -i INVENTORY broker_trio.cluster.site"
    assert problems(hostvars) == [*reasons, f"next: {site}, or {starts}"]
    lines = ["health check: failed", *(f"  {each}" for each in reasons)]
    assert report(hostvars)["lines"] == [*lines, f"next: {starts}"]
    assert report(hostvars, "restore")["lines"] == lines


def test_pair_is_reported_once_with_the_advice_of_the_package() -> None:
    seen = json.loads(printed(view(replica(2, PairState.DETACHED))))
    result = {"missing": ["pair broker-a: old advice"], "causes": ["pair"], "seen": seen}
    assert problems(checked(result, result)) == [
        "pair broker-a: no master is known; promote: broker-a/2 on mq-2 holds everything "
        "acknowledged; next: broker-trio promote broker-a/2 --one-copy"
    ]
    assert report(checked(result, result))["passed"] is False


def test_health_and_status_run_the_same_checks_also_in_check_mode() -> None:
    for name in ("health.yml", "status.yml"):
        imported = [
            each.get("ansible.builtin.import_tasks") for each in tree(PLAYBOOKS / name)[0]["tasks"]
        ]
        assert "tasks/check_servers.yml" in imported
    assert [each["check_mode"] for each in tree(PLAYBOOKS / "tasks/check_servers.yml")] == [
        False
    ] * 2


def test_status_does_not_advise_starting_a_decommissioned_pair() -> None:
    hostvars = checked(STOPPED, STOPPED)
    hostvars["mq-1"]["host_read"] = {"facts": {"configured": {}}}
    hostvars["mq-2"]["host_read"] = {"facts": {"configured": {"broker-a-2": []}}}
    *_, removed, _, advice = report(hostvars)["lines"]
    assert "broker-a/1 on mq-1" in removed
    assert "decommissioned" in removed
    assert advice == "next: systemctl start broker-trio-broker@broker-a-2.service on mq-2"
