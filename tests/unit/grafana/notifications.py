"""Finds out which notifications a story of scrapes sends, through all rules and Alertmanager.

    series ─▶ promtool, in virtual time ─▶ when each alert fires ─▶ Alertmanager ─▶ a webhook

Alertmanager has no virtual time. So it runs with all its waits divided by `SPEED`, and the quiet
times of a story are cut short.
"""

import json
import re
import subprocess
import threading
import time
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

import yaml

from broker_trio.model.parse.times import read_duration
from grafana.src.__main__ import ROOT
from grafana.src.alerts import ALERTS
from playbooks.plugins.plugin_utils.rmq_inventory.shipped_yaml import read_yaml
from tests.interop.monitored import alertmanager_command, binary, child, wait_until_ready
from tests.unit.grafana.alertmanager import amtool, rendered
from tests.unit.grafana.missed_scrapes import STEP_S, shipped_alerts

SPEED: Final = 30
QUIET_S_MAX: Final = 150  # longer than any wait of Alertmanager, but for its reminders
FIRING: Final = 'ALERTS{alertstate="firing",severity!="info"}'


class Firing(NamedTuple):
    """An alert, and the seconds of the story between which it fires."""

    labels: dict[str, str]
    begins_s: float
    ends_s: float


class Notification(NamedTuple):
    """What a receiver got: the labels of the firing alerts in one message."""

    receiver: str
    alerts: list[dict[str, str]]


def select_alerts(series: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return the shipped alerts that read any of these series. The others would only cost time."""
    metrics = {name.partition("{")[0] for name in series}
    names = {one.name for one in ALERTS if metrics & set(re.findall(r"\w+", one.expr))}
    return [rule for rule in shipped_alerts() if rule["alert"] in names]


def find_firing(directory: Path, series: Mapping[str, str], length_s: int) -> list[Firing]:
    """Evaluate the shipped rules. Fails if an alert resolves and then fires again."""
    before = f"{FIRING} offset {STEP_S}s"
    turns = [
        {"record": "turned", "expr": f"time() * ({new} unless {old})", "labels": {"turn": turn}}
        for turn, new, old in (("begins", FIRING, before), ("ends", before, FIRING))
    ]
    query = f"min_over_time(turned[{length_s}s])"
    again = f"count_over_time(turned[{length_s}s]) > 1"
    query += f' or label_replace({again}, "turn", "again", "", "")'
    # In this order, alerts see a recorded series as late as they ever do.
    groups = [
        {"name": "alerts", "rules": [*select_alerts(series), *turns]},
        *read_yaml(ROOT / "grafana/rules/recording.yml")["groups"],
    ]
    test = {
        "interval": f"{STEP_S}s",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        # promtool prints a query's result only if it differs from the expected one.
        "promql_expr_test": [{"expr": query, "eval_time": f"{length_s}s", "exp_samples": []}],
    }
    cases = {
        "rule_files": ["rules.yml"],
        "evaluation_interval": f"{STEP_S}s",
        "group_eval_order": [group["name"] for group in groups],
        "tests": [test],
    }
    (directory / "rules.yml").write_text(json.dumps({"groups": groups}))
    (directory / "cases.yml").write_text(json.dumps(cases))
    command = [binary("promtool"), "test", "rules", str(directory / "cases.yml")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    _, found, result = (done.stdout + done.stderr).partition(" got: ")
    assert found, done.stdout + done.stderr

    times: dict[tuple[tuple[str, str], ...], dict[str, float]] = {}
    for text, value in re.findall(r"\{([^}]*)\} ([\dE+.-]+)", result):
        labels = dict(re.findall(r'(\w+)="([^"]*)"', text))
        turn = labels.pop("turn")
        assert turn != "again", labels
        del labels["alertstate"]
        times.setdefault(tuple(labels.items()), {})[turn] = float(value)
    return [Firing(dict(key), at["begins"], at.get("ends", length_s)) for key, at in times.items()]


@contextmanager
def webhook(received: list[Notification]) -> Iterator[str]:
    """Yield the URL of a receiver that adds to this list."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            alerts = [one["labels"] for one in message["alerts"]]
            received.append(Notification(message["receiver"], alerts))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_: Any, **__: Any) -> None:
            """Write no line for each request."""

    class Server(HTTPServer):
        request_queue_size = 1024  # The notifications of all clusters come at once.

    with Server(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()
            thread.join()


def quickened_config(url: str) -> str:
    hook = {"webhook_configs": [{"url": url, "send_resolved": False}]}
    config = yaml.safe_load(rendered(alertmanager_page=hook, alertmanager_ticket=hook))
    for route in (config["route"], *config["route"]["routes"]):
        for key in route.keys() & {"group_wait", "group_interval"}:
            route[key] = f"{read_duration(route[key]) * 1_000 / SPEED:.0f}ms"
    return yaml.safe_dump(config)


def schedule(moments: Sequence[float], start: float) -> dict[float, float]:
    """Return the real time of each of these sorted moments of a story."""
    real = {moments[0]: start}
    for before, moment in pairwise(moments):
        real[moment] = real[before] + min(moment - before, QUIET_S_MAX) / SPEED
    return real


def notify(
    directory: Path, alerts: Sequence[Firing], silences: Sequence[Sequence[str]]
) -> list[Notification]:
    """Tell a real Alertmanager these alerts. Each silence is a list of matchers."""
    received: list[Notification] = []
    with webhook(received) as url:
        command, address = alertmanager_command(directory / "alertmanager", quickened_config(url))
        with child(command, directory / "log"):
            wait_until_ready(f"http://{address}/-/ready")
            for matchers in silences:
                where = f"--alertmanager.url=http://{address}"
                amtool("silence", "add", where, "--author=test", "--comment=planned", *matchers)
            moments = sorted({at for one in alerts for at in (one.begins_s, one.ends_s)})
            real = schedule(moments, time.time())
            for moment in moments:
                time.sleep(max(real[moment] - time.time(), 0))
                if new := [one for one in alerts if one.begins_s == moment]:
                    post_alerts(address, new, real)
    return received


def post_alerts(address: str, alerts: Sequence[Firing], real: Mapping[float, float]) -> None:
    """Each alert comes with its end, so a busy machine cannot make it last longer."""

    def write_time(moment: float) -> str:
        return datetime.fromtimestamp(real[moment], UTC).isoformat()

    body = [
        {"labels": labels, "startsAt": write_time(begins_s), "endsAt": write_time(ends_s)}
        for labels, begins_s, ends_s in alerts
    ]
    request = urllib.request.Request(
        f"http://{address}/api/v2/alerts",
        json.dumps(body).encode(),
        {"Content-Type": "application/json"},
    )
    urllib.request.urlopen(request, timeout=20).close()
