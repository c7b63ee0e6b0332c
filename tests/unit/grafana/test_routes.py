"""Checks with a real Alertmanager which receiver gets an alert, and which alerts mute others."""

import json
import re
import urllib.request
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import yaml

from grafana.src.alerts import ALERTS
from tests.interop.faults import FAULTS
from tests.unit.grafana.alertmanager import (
    HOOK,
    Alive,
    alive,
    amtool,
    config,
    read_until,
    rendered,
)

pytestmark = pytest.mark.medium


__all__ = ["alive", "config"]  # fixtures

RECEIVER = {"page": "page", "ticket": "ticket", "info": "nobody"}


@pytest.mark.parametrize("receiver", [{}, HOOK], ids=["nobody", "hook"])
def test_amtool_takes_the_configuration(tmp_path: Path, receiver: dict[str, Any]) -> None:
    """With receivers, and without any."""
    path = tmp_path / "alertmanager.yml"
    path.write_text(
        rendered(
            alertmanager_page=receiver, alertmanager_ticket=receiver, alertmanager_watchdog=receiver
        )
    )
    assert "SUCCESS" in amtool("check-config", str(path))
    found = yaml.safe_load(path.read_text())["receivers"]
    assert [one["name"] for one in found] == ["nobody", "page", "ticket", "watchdog"]
    assert all(one.get("webhook_configs") == receiver.get("webhook_configs") for one in found[1:3])
    beats = [hook | {"send_resolved": False} for hook in receiver.get("webhook_configs", [])]
    assert found[3].get("webhook_configs", []) == beats


@pytest.mark.parametrize("severity", sorted({alert.severity for alert in ALERTS}))
def test_each_severity_reaches_its_receiver(config: Path, severity: str) -> None:
    """`page` wakes somebody, `ticket` waits, `info` goes nowhere; an unknown one goes nowhere."""
    words = ("config", "routes", "test", f"--config.file={config}")
    (alert,) = [one for one in ALERTS if one.severity == severity and one.name != "Watchdog"][:1]
    reported = amtool(*words, f"severity={severity}", f"alertname={alert.name}", "cluster=c")
    assert reported.strip() == RECEIVER[severity]


def test_the_watchdog_has_a_receiver_of_its_own(config: Path) -> None:
    """What an external dead man's switch listens to, whatever its severity."""
    words = ("config", "routes", "test", f"--config.file={config}")
    assert amtool(*words, "severity=info", "alertname=Watchdog").strip() == "watchdog"


def test_inhibitions_name_alerts_that_there_are() -> None:
    """No alert inhibits itself, and no ticket inhibits a page."""
    severity = {alert.name: alert.severity for alert in ALERTS}
    for rule in yaml.safe_load(rendered())["inhibit_rules"]:
        by_name = [one for one in rule["source_matchers"] if one.startswith("alertname")]
        (sources,) = (re.findall(r'"(.*)"', one)[0].split("|") for one in by_name)
        (muted,) = (re.findall(r'"(.*)"', one)[0].split("|") for one in rule["target_matchers"])
        assert {*sources, *muted} <= severity.keys()
        assert not {*sources} & {*muted}
        if "page" in {severity[name] for name in muted}:
            assert {severity[name] for name in sources} == {"page"}
        assert "cluster" in rule["equal"]


def test_dead_host_inhibits_nothing_about_another_host_or_pair(alive: Alive) -> None:
    for name in ("HostDown", "TargetMissing", "NameserverDown", "BrokerSlaveDown"):
        alive.add(name, host="dead")
    alive.add("HostDown", node_id="b", host="other")
    others = ("TargetMissing", "BrokerSlaveDown", "LearnerNotReady")
    for name in others:
        alive.add(name, node_id=name, host="up", instance=name)
    expected = {"HostDown@dead", "HostDown@other", *(f"{name}@up" for name in others)}

    def notified() -> set[str]:
        return {key for key, state in alive.states().items() if state != "suppressed"}

    assert read_until(notified, expected) == expected


TWO_EVENTS = {"no_lease", "undecided", "retention"}
"""A slave and a nameserver stop; transactions stay undecided and are given up minutes later;
a page warns that unread messages will be deleted, and a ticket says later how many were."""


def test_each_fault_notifies_once(alive: Alive) -> None:
    faults = {name: one.raises for name, one in FAULTS.items() if len(one.raises) > 1}
    for fault, names in faults.items():
        for name in names:
            alive.add(name, cluster=fault, host=fault)

    def notified() -> Counter[str]:
        states = alive.states().items()
        return Counter(key.partition("@")[2] for key, state in states if state != "suppressed")

    expected = {fault: 1 + (fault in TWO_EVENTS) for fault in faults}
    assert read_until(notified, expected) == expected


def test_unrelated_alerts_without_a_broker_notify_separately(alive: Alive) -> None:
    for name in ("HostDiskLow", "BackupBehind", "ConsumerGroupEmpty"):
        alive.add(name, severity="ticket", node_id='""')

    def count_groups() -> int:
        with urllib.request.urlopen(f"{alive.url}/api/v2/alerts/groups", timeout=20) as groups:
            return len(json.load(groups))

    assert read_until(count_groups, 3) == 3


def test_failover_does_not_hide_a_broker_that_stays_down(alive: Alive) -> None:
    for name in ("PairTookOver", "BrokerSilent", "BrokerSlaveDown"):
        alive.add(name)
    expected = {
        "PairTookOver@h": "active",
        "BrokerSilent@h": "active",
        "BrokerSlaveDown@h": "suppressed",
    }
    assert read_until(alive.states, expected) == expected
