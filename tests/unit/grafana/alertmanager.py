"""Renders Alertmanager's file, and runs a real Alertmanager with it."""

import json
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import jinja2
import pytest
import yaml

from grafana.src.__main__ import ROOT
from tests.interop.monitored import alertmanager_command, binary, child, wait_until_ready
from tests.unit.playbooks.playbooks import plugin
from tests.waiting import wait_for

TEMPLATE = ROOT / "playbooks/roles/alertmanager/templates/alertmanager.yml.j2"
HOOK = {"webhook_configs": [{"url": "http://127.0.0.1:9/hook"}]}
LABELS = {"cluster": "c", "node_id": "a", "instance": "h:10913", "host": "h"}
STARTS_S = 30.0


def rendered(**variables: Any) -> str:
    """The file as Ansible writes it."""
    world = jinja2.Environment(trim_blocks=True, undefined=jinja2.StrictUndefined)
    ours = plugin("filter/broker_trio.py").FilterModule().filters()
    world.filters |= {f"broker_trio.cluster.{name}": each for name, each in ours.items()}
    world.filters["to_nice_yaml"] = lambda value, indent: yaml.safe_dump(value, indent=indent)
    world.filters["broker_trio.cluster.option_value"] = lambda value, _: value
    output = {"alertmanager_page": {}, "alertmanager_ticket": {}, "alertmanager_watchdog": {}}
    return world.from_string(TEMPLATE.read_text()).render({**output, **variables})


def amtool(*words: str) -> str:
    done = subprocess.run(
        [binary("amtool"), *words], capture_output=True, text=True, check=False, timeout=60
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def config(tmp_path: Path) -> Path:
    path = tmp_path / "alertmanager.yml"
    path.write_text(rendered(alertmanager_page=HOOK, alertmanager_ticket=HOOK))
    return path


class Alive:
    """A running Alertmanager, told alerts by amtool."""

    def __init__(self, url: str) -> None:
        self.url = url

    def add(self, name: str, **labels: str) -> None:
        words = [f"{key}={value}" for key, value in {**LABELS, **labels}.items()]
        amtool("alert", "add", f"--alertmanager.url={self.url}", f"alertname={name}", *words)

    def states(self) -> dict[str, str]:
        """Alerts by name and host, and whether they are active or suppressed."""
        with urllib.request.urlopen(f"{self.url}/api/v2/alerts", timeout=20) as reported:
            found = json.load(reported)
        return {
            f"{one['labels']['alertname']}@{one['labels']['host']}": one["status"]["state"]
            for one in found
        }


def read_until(read: Callable[[], object], expected: object) -> object:
    """An alert is `unprocessed` until the dispatcher has seen it."""
    wait_for(lambda: read() == expected, lambda: f"{expected} instead of {read()}", STARTS_S)
    return read()


@pytest.fixture
def alive(config: Path, tmp_path: Path) -> Iterator[Alive]:
    command, address = alertmanager_command(tmp_path / "alertmanager", config.read_text())
    with child(command, tmp_path / "log"):
        wait_until_ready(f"http://{address}/-/ready")
        yield Alive(f"http://{address}")
