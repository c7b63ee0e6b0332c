"""A real Prometheus in the lab's network, on the controller, for hosts without a monitor.

The rules of production over the brokers, nameservers and node exporters that there are, with looks
every other second: a drill in CI is short. It serves the drill's own watcher, too.
"""

import json
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from broker_trio.ops.lab.plan import CONTROLLER
from broker_trio.ops.lab.processes import wait_until
from grafana.src.__main__ import ROOT
from tests.fleet.plays import Fleet
from tests.interop.monitored import binary

PORT: Final = 9090
LOOK: Final = "2s"
ASKED: Final = {
    "alerts": ("alerts", "state", "alertname"), "targets": ("activeTargets", "health", "instance"),
}  # fmt: skip


def targets_of(fleet: Fleet) -> list[dict[str, Any]]:
    """What roles/prometheus writes into its file of targets, for one broker a host."""
    found = []
    for host in fleet.lab.plan.hosts:
        broker = host.group == "brokers"
        labels = {
            "cluster": "lab", "node_type": "broker" if broker else "nameserver",
            "node_id": "broker-a" if broker else host.name, "host": host.name,
        }  # fmt: skip
        address = f"{host.address}:{10913 if broker else 9878}"
        found.append({"targets": [address], "labels": labels})
    return found


def told(fleet: Fleet, address: str, what: str, state: str) -> list[str]:
    """Names of its alerts that are firing, or instances of its targets that are up.

    Raises `OSError` while it does not answer.
    """
    key, field, name = ASKED[what]

    def ask() -> Any:
        with urllib.request.urlopen(f"{address}/api/v1/{what}", timeout=10) as answer:
            return json.load(answer)["data"][key]

    return [one["labels"][name] for one in fleet.lab.in_network(ask) if one[field] == state]


def scrapes(fleet: Fleet, address: str) -> bool:
    """Whether every host answers it."""
    try:
        return len(told(fleet, address, "targets", "up")) == len(fleet.lab.plan.hosts)
    except urllib.error.HTTPError as starting:  # which is an open answer
        starting.close()
        return False
    except OSError:
        return False


@contextmanager
def prometheus(fleet: Fleet, folder: Path) -> Iterator[str]:
    """Its address, once it has scraped everybody."""
    secret = fleet.vault["vault_prometheus_secret"]
    job = {
        "job_name": "broker-trio", "honor_labels": True, "static_configs": targets_of(fleet),
        "scheme": "https", "tls_config": {"ca_file": str(fleet.ca_file)},
        "basic_auth": {"username": "prometheus", "password": secret},
    }  # fmt: skip
    config = {
        "global": {"scrape_interval": LOOK, "evaluation_interval": LOOK},
        "rule_files": [str(path) for path in sorted((ROOT / "grafana/rules").glob("*.yml"))],
        "scrape_configs": [job],
    }
    (folder / "prometheus.json").write_text(json.dumps(config))  # which is YAML
    address = f"http://{CONTROLLER}:{PORT}"
    command = [
        binary("prometheus"), f"--config.file={folder}/prometheus.json",
        f"--storage.tsdb.path={folder}/data", f"--web.listen-address={CONTROLLER}:{PORT}",
    ]  # fmt: skip
    with (
        (folder / "prometheus.log").open("wb") as log,
        subprocess.Popen(fleet.lab.network_command(command), stdout=log, stderr=log) as running,
    ):
        try:
            wait_until(lambda: scrapes(fleet, address), "scrapes of all hosts", 60)
            yield address
        finally:
            running.terminate()
