"""Which runs go on without a host."""

from typing import Any

import pytest

from tests.unit.playbooks.playbooks import filters
from tests.unit.playbooks.tasks import find_task

f = vars(filters())
RELEASE = "0.13.0-aaaaaaaa"
ADDRESSES = {name: f"10.0.0.{n}" for n, name in enumerate(["ns1", "ns2", "ns3", "a0", "a1"], 1)}


def cluster(*down: str) -> tuple[dict[str, Any], dict[str, list[str]]]:
    """Three nameservers and a pair, deployed without accounts and TLS."""
    hostvars: dict[str, Any] = {}
    for host, address in ADDRESSES.items():
        variables = {"ansible_host": address, "allow_insecure_listen": True}
        instance, unit = "nameserver", "broker-trio-nameserver.service"
        if host.startswith("a"):
            variables |= {"broker_name": "broker-a", "broker_id": int(host[1])}
            instance = f"broker-a-{int(host[1]) + 1}"
            unit = f"broker-trio-broker@{instance}.service"
        server = {"auth": "disabled", "tls": "disabled", "pair": ["key"]}
        facts = {"units": {unit: "active"}, "release": RELEASE}
        facts["security"] = {"programs": {instance: server}}
        read = {"unreachable": True, "msg": "no route"} if host in down else {"facts": facts}
        hostvars[host] = variables | {"host_now": read}
    groups = {"all": list(ADDRESSES), "nameservers": ["ns1", "ns2", "ns3"], "brokers": ["a0", "a1"]}
    return hostvars, groups | {"hosts_down": list(down)}


def test_host_of_a_new_cluster_is_never_down() -> None:
    hostvars, groups = cluster("ns3")
    assert [host for host in hostvars if f["is_down"](hostvars, groups, host)] == ["ns3"]
    for variables in hostvars.values():
        variables["host_now"].get("facts", {})["units"] = {}
    assert not f["is_down"](hostvars, groups, "ns3")


@pytest.mark.parametrize("down", [["ns3"], ["a0"], ["ns1", "a1"]])
def test_run_goes_on_without_a_minority_or_one_replica(down: list[str]) -> None:
    assert f["down_host_problems"](*cluster(*down), "", "") == []


@pytest.mark.parametrize(
    ("down", "release", "reason"),
    [
        (["ns2", "ns3"], "", "ns2, ns3 are unreachable, and 1 of 3 nameservers are no majority"),
        (["a0", "a1"], "", "a0, a1 are unreachable, and no other replica of broker-a runs"),
        (
            ["ns3"],
            "0.13.1-b",
            "ns3 is unreachable, and a change to the release 0.13.1-b must reach every host",
        ),
    ],
)
def test_unsafe_run_is_refused_with_advice(down: list[str], release: str, reason: str) -> None:
    first, *advice = f["down_host_problems"](*cluster(*down), release, "")
    assert first == reason
    assert [line.partition(",")[0] for line in advice] == [f"next: start {host}" for host in down]


def test_deployment_that_left_a_host_out_fails_at_its_end() -> None:
    task = find_task("site.yml", "Fail if a host was left out", "msg")
    _, groups = cluster("ns3")
    assert task.evaluate("when", {"groups": groups})
    assert task.evaluate("msg", {"groups": groups}).startswith("ns3 is unreachable, and this run")
    del groups["hosts_down"]
    assert not task.evaluate("when", {"groups": groups})


@pytest.mark.parametrize(
    ("host", "facts", "problem"),
    [
        ("m1", {"grafana_error": "no repository"}, "Grafana is not installed on m1"),
        ("m1", {"grafana_source_error": "no plugin"}, "on m1 failed its health check: no plugin"),
        ("a0", {"broker_bucket_checked": {"rc": 4, "stderr": "error: no"}}, "its check on a0: no"),
    ],
)
def test_deployment_with_a_failed_part_fails_at_its_end(
    host: str, facts: dict[str, Any], problem: str
) -> None:
    task = find_task("site.yml", "Fail if Grafana or the bucket does not work", "msg")
    hostvars = {"m1": {"grafana_source_error": ""}, "a0": {"broker_bucket_checked": {"rc": 0}}}
    given = {"hostvars": hostvars, "groups": {"monitors": ["m1"], "brokers": ["a0"]}}
    assert not task.evaluate("when", given)
    given["hostvars"] = hostvars | {host: facts}
    assert task.evaluate("when", given)
    assert problem in task.evaluate("msg", given)


def test_change_of_a_mode_is_refused_while_a_host_is_down() -> None:
    hostvars, groups = cluster("a1")
    hostvars["ns1"]["tls_mode"] = "permissive"
    assert "tls_mode must reach every host" in f["down_host_problems"](hostvars, groups, "", "")[0]


def test_lost_majority_is_led_to_its_playbook() -> None:
    advice = f["down_host_problems"](*cluster("ns2", "ns3"), "", "")[-1]
    assert advice.endswith("broker_trio.cluster.recover_majority")
