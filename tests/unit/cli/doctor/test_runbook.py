"""`broker-trio runbook` serves an operator who has neither a checkout nor a cluster."""

import json
import re
from pathlib import Path

import pytest

from broker_trio.ops.install.project import copy_project
from broker_trio.ops.runbooks import load_runbooks
from grafana.src.alerts import ALERTS
from tests.unit.cli.commands import invoke

ROOT = Path(__file__).parents[4]
NAMES = sorted(alert.name for alert in ALERTS)


def test_without_a_name_every_alert_is_listed():
    rows = invoke("runbook", code=0).stdout.splitlines()[1:]
    assert [row.split()[0] for row in rows] == NAMES
    listed = json.loads(invoke("runbook", "--json", code=0).stdout)["runbooks"]
    assert [each["name"] for each in listed] == NAMES


def test_a_name_in_any_letter_case_prints_the_page_of_the_manual():
    page = (ROOT / "docs/operating/runbooks/DiskFullSoon.md").read_text()
    assert page == invoke("runbook", "diskFULLsoon", code=0).stdout
    printed = json.loads(invoke("runbook", "diskfullsoon", "--json", code=0).stdout)
    assert (printed["name"], printed["severity"], printed["text"]) == ("DiskFullSoon", "page", page)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("BrokerMastrDown", "did you mean BrokerMasterDown"),
        ("timers", "did you mean TimersLate or TimersNearLimit?"),
        ("zzz", "no alert is named 'zzz'\n"),
        ("", "no alert is named ''\n"),
    ],
)
def test_an_unknown_name_fails_with_the_near_ones(name, expected):
    result = invoke("runbook", name, code=1)
    assert expected in result.stderr
    assert "next: broker-trio runbook" in result.stderr


def test_no_runbook_needs_a_checkout():
    """It has no link to a file, and names other runbooks and playbooks as they are installed."""
    for name in NAMES:
        text = invoke("runbook", name, code=0).stdout
        assert not re.search(r"\]\(|`\w+\.yml|\b(playbooks|docs|tests)/", text), name
        assert set(re.findall(r"`broker-trio runbook (\w+)`", text)) <= set(NAMES)
        for playbook in re.findall(r"broker_trio\.cluster\.(\w+)`", text):
            assert (ROOT / f"playbooks/{playbook}.yml").is_file(), name
    assert "`broker-trio runbook TakeoverOff`" in invoke("runbook", "BrokerMasterDown").stdout


def test_the_wheel_of_hosts_is_built_with_the_runbooks(tmp_path):
    packaged = copy_project(ROOT, tmp_path) / "broker_trio/ops/runbooks.json"
    assert len(load_runbooks()) == len(json.loads(packaged.read_text()))
    assert packaged.with_name("symptoms.md").is_file()
