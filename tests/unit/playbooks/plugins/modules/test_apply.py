"""What rmq_apply does without a command that can apply entries, and after one that has failed."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.unit.playbooks.modules import Played, run

TOPICS = {"kind": "topic", "entries": [{"name": "orders"}]}


def on_old_host(root: Path, **params: Any) -> Played:
    directory = root / "0.13.0-aa"
    (directory / "bin").mkdir(parents=True)
    for name in ("bin/python", "bin/broker-trio"):
        (directory / name).touch(0o755)
    (directory / ".installed").write_text("aa\n")
    (root / "current").symlink_to(directory.name)
    return Played({}, program=f"{root}/current/bin/broker-trio", **TOPICS, **params)


@pytest.mark.parametrize("params", [{}, {"check_mode": True}, {"upgrading": True}])
def test_old_host_is_told_to_upgrade(tmp_path: Path, params: dict[str, bool]) -> None:
    module = on_old_host(tmp_path, **params)
    assert run("rmq_apply", module)["msg"].endswith("broker_trio.cluster.upgrade")
    assert module.asked == []


def test_dry_run_of_an_upgrade_says_that_it_has_not_compared(tmp_path: Path) -> None:
    module = on_old_host(tmp_path, check_mode=True, upgrading=True)
    assert run("rmq_apply", module) == {"changed": False}
    assert "only once the new release is installed" in module.warned[0]


def test_dry_run_of_the_first_deployment_would_create_the_entries(tmp_path: Path) -> None:
    module = Played({}, program=f"{tmp_path}/current/bin/broker-trio", check_mode=True, **TOPICS)
    assert run("rmq_apply", module) == {"changed": True}


def test_host_that_is_down_excuses_no_failed_change() -> None:
    output = {
        "changed": True,
        "changes": [],
        "stopped_at": "orders",
        "incomplete": [{"subject": "a", "reason": "no master"}],
    }
    responses = {"topic apply - --expect a:72": (1, json.dumps(output), "error: stopped at orders")}
    brokers = [{"name": "a", "hours": 72, "host_down": True}]
    result = run("rmq_apply", Played(responses, brokers=brokers, **TOPICS))
    assert (result["failed"], result["changed"]) == (True, True)
