"""Checks what preflight and the summary say of zones and of monitoring."""

import pytest

from tests.unit.playbooks.inventories import cluster, pair_of
from tests.unit.playbooks.playbooks import filters

f = filters()

RELEASE = "0.13.0-0a"
HOOK = {"webhook_configs": [{"url": "http://127.0.0.1:9/"}]}


@pytest.mark.parametrize(
    ("replicas", "nameservers", "expected"),
    [
        (["", ""], ["", "", ""], []),
        (["a", "b"], ["a", "b", "c"], []),
        (["a", "b"], ["a", "a", "b", "b", "c"], []),
        ([1, "1"], ["a", "b", "c"], ["zone 1 holds both replicas of "]),
        (["a", "b"], ["a", "b", "b"], ["zone b holds 2 of 3 nameservers"]),
        (["a", "b"], ["a", "a", "b", "c"], ["zone a holds 2 of 4 nameservers"]),
        (["a", "b"], ["a", "", ""], ["zones are checked without ns2, ns3"]),
    ],
)
def test_preflight_and_summary_warn_of_a_zone_that_holds_too_much(replicas, nameservers, expected):
    hostvars, groups = pair_of(0, 1)
    for host, zone in zip(groups["brokers"], replicas, strict=True):
        hostvars[host]["base_zone"] = zone
    groups["nameservers"] = [f"ns{number + 1}" for number in range(len(nameservers))]
    for host, zone in zip(groups["nameservers"], nameservers, strict=True):
        hostvars[host] = hostvars["ns1"] | {"ansible_host": host, "base_zone": zone}
    summary = f.deployment_summary(hostvars, groups, RELEASE)
    for lines in (f.preflight_notes(hostvars, groups), summary):
        warnings = [line for line in lines if "zone" in line]
        for text, warning in zip(expected, warnings, strict=True):
            assert text in warning


@pytest.mark.parametrize("missing", ["page", "ticket", "watchdog"])
def test_summary_names_the_receiver_that_is_missing(missing):
    hostvars, groups = pair_of(0, 1)
    groups["monitors"] = ["ns1"]
    for receiver in {"page", "ticket", "watchdog"} - {missing}:
        hostvars["ns1"][f"alertmanager_{receiver}"] = HOOK
    summary = f.deployment_summary(hostvars, groups, RELEASE)
    (remedy,) = [line for line in summary if "alertmanager_" in line]
    assert f"set alertmanager_{missing}, then: " in remedy


def test_summary_leads_to_the_page_of_symptoms_also_without_a_console():
    hostvars, groups = pair_of(0, 1)
    lines = [line.strip() for line in f.deployment_summary(hostvars, groups, RELEASE)]
    assert [line for line in lines if "Symptoms" in line] == [
        "in trouble  broker-trio runbook Symptoms"
    ]
    groups["consoles"] = ["ns1"]
    text = "\n".join(f.deployment_summary(hostvars, groups, "0.13.0-0a"))
    assert ":9880/runbooks/Symptoms\n" in text


@pytest.mark.parametrize("size", ["-1GB", "50%", 20])
def test_preflight_refuses_a_size_with_which_prometheus_would_not_start(size):
    hostvars, groups = pair_of(0, 1)
    groups["monitors"] = ["ns1"]
    hostvars["ns1"]["prometheus_retention_size"] = size
    assert f"prometheus_retention_size: '{size}' is " in " ".join(
        f.cluster_problems(hostvars, groups)
    )


@pytest.mark.parametrize(
    ("settings", "gap"),
    [
        ({"replication": {"takeover": "manual"}}, "failover is manual"),
        ({"replication": {"mode": "async"}}, "replication is asynchronous"),
        ({"store": {"flush_disk_type": "ASYNC_FLUSH"}}, "sends do not wait for fsync"),
    ],
)
def test_summary_names_a_pair_with_one_replica_in_a_weaker_mode(settings, gap):
    hostvars, groups = pair_of(0, 1)
    hostvars["a1"]["broker_settings"] = settings
    summary = f.deployment_summary(hostvars, groups, RELEASE)
    assert [line for line in summary if line.endswith(" in broker-a")] == [f"  {gap} in broker-a"]


@pytest.mark.parametrize("variables", [{}, {"broker_flush": "ASYNC_FLUSH"}])
def test_summary_names_a_single_broker_that_acknowledges_from_memory(variables):
    summary = f.deployment_summary(*cluster(a0={"broker_name": "broker-a", **variables}), RELEASE)
    assert ("  sends do not wait for fsync in broker-a" in summary) is bool(variables)
