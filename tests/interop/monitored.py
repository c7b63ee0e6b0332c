"""Runs a pair under load and a Prometheus that scrapes it and evaluates our rules.

    broker-trio up --nameservers 2 ──▶ /metrics ──▶ prometheus ──▶ queries of panels
      ▲ produce (two topics), consume (one group follows, one has stopped)
    a stand-in page of drill families, because no drill runs here ──▶ prometheus
    a real node exporter ──▶ prometheus

Scrapes and rules go by the second here, and alerts fire after two, so that a minute shows what an
hour would.
"""

import json
import math
import re
import shutil
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from os import environ
from pathlib import Path
from typing import Any, Final

from broker_trio.ops.drill.report import exposition
from grafana.src.__main__ import ROOT
from tests.interop.cache import give_up
from tests.interop.metrics_page import MetricsPage
from tests.ports import take_port
from tests.waiting import let_last, wait_for

Labels = dict[str, str]
COMMAND: Final = (sys.executable, "-m", "broker_trio")
FIXED: Final = {"$__rate_interval": "15s", "$__interval": "5s", "$__range": "1m"}
CONSUMER: Final = """
import sys, trio
from broker_trio import connect

async def main():
    async with connect(sys.argv[1:]) as mq:
        async with mq.subscribe("orders", group="billing", start="first") as orders:
            async for message in orders:
                async with message:
                    pass

trio.run(main)
"""
READY_S: Final = 60.0
SPAN_S: Final = 15
HISTORY_S: Final = 45.0
MONITOR: Final = "monitor1"


PACKAGES: Final = {"promtool": "prometheus", "amtool": "prometheus-alertmanager"}
"""Debian's packages of programs that are called otherwise."""


def binary(name: str) -> str:
    """The path of a program that Debian packages."""
    package = PACKAGES.get(name, name)
    return shutil.which(name) or give_up(f"{name} is not on PATH (Debian package {package})")


class Monitored:
    """A running cluster: what `broker-trio up` printed of it, and queries to its Prometheus."""

    def __init__(self, reported: dict[str, Any], prometheus: str) -> None:
        self.ready_line, self.prometheus = reported, prometheus
        self.nameservers = ";".join(reported["nameservers"])

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """One `broker-trio` command against it."""
        return subprocess.run(
            [*COMMAND, *words], capture_output=True, text=True, timeout=180, check=False,
            env={**environ, "BROKER_TRIO_NAMESERVER": self.nameservers},
        )  # fmt: skip

    def ask(self, path: str, **parameters: str) -> Any:
        query = urllib.parse.urlencode(parameters)
        with urllib.request.urlopen(
            f"{self.prometheus}/api/v1/{path}?{query}", timeout=20
        ) as reported:
            return json.load(reported)["data"]

    def firing(self) -> dict[str, str]:
        """Names of the alerts that fire, with their severity."""
        return {
            one["labels"]["alertname"]: one["labels"]["severity"]
            for one in self.ask("alerts")["alerts"]
            if one["state"] == "firing"
        }

    def values(self, label: str, selector: str) -> list[str]:
        """Grafana's `label_values`."""
        series = self.ask("series", **{"match[]": selector, "start": str(time.time() - 30)})
        return sorted({one[label] for one in series if label in one})

    def samples(self, expr: str, *, instant: bool) -> list[tuple[Labels, float]]:
        """Finite values of now, or of the last quarter of a minute, with their labels."""
        now = time.time()
        if instant:
            response = self.ask("query", query=expr)["result"]
            values = [(one["metric"], float(one["value"][1])) for one in response]
        else:
            span = {"start": f"{now - SPAN_S}", "end": f"{now}", "step": "3"}
            response = self.ask("query_range", query=expr, **span)["result"]
            values = [(one["metric"], float(v)) for one in response for _, v in one["values"]]
        return [(labels, value) for labels, value in values if math.isfinite(value)]


def kept_run() -> dict[str, Any]:
    """As a ledger of 50 sends a second and a drill that passed three days ago would have it."""
    now = time.time()
    today, run = (
        now % 86_400,
        {"pair": "broker-a", "human": False, "begun_ms": 1e3 * (now - 3 * 86_400)},
    )
    return {
        "run": run, "drill": "kill_master", "verdict": "pass", "rto_s": 3.1, "rpo_messages": 0,
        "lost": 0, "acknowledged": 50 * today, "unknown": 0.1 * today, "gap_s": 0.01 * today,
        "duplicated": 0.02 * today,
    }  # fmt: skip


@contextmanager
def child(command: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with (
        log.open("ab") as errors,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(30)
            except subprocess.TimeoutExpired:
                process.kill()


def drill_figures() -> str:
    """The page of metrics that a drill writes, for one that passed."""
    return exposition([kept_run()], "DefaultCluster", ("kill_master", "running"))


def backup_figures() -> str:
    """Made-up metrics of a pair that ships to a bucket, and whose restore drill has passed."""
    now = time.time()
    rounds = now // 30
    figures = {
        "backup_shipped_timestamp_seconds": rounds * 30,
        "backup_behind_bytes": 0,
        "backup_round_seconds": 0.4,
        "backup_uploaded_bytes_total": rounds * 3e6,
        "backup_failures_total": 0,
        "restore_drill_success_timestamp_seconds": now - now % 86_400,
        "restore_drill_failure_timestamp_seconds": 0,
        "restore_drill_recovery_seconds": 40,
        "restore_drill_data_age_seconds": 20,
    }
    return "".join(
        f'brokertrio_{name}{{broker_name="broker-a"}} {value}\n' for name, value in figures.items()
    )


def node_exporter_command(directory: Path) -> tuple[list[str], str]:
    """The command that runs a node exporter with the pages in `textfile`, and its address."""
    address, pages = f"127.0.0.1:{take_port()}", directory / "textfile"
    pages.mkdir()
    command = [
        binary("prometheus-node-exporter"), f"--web.listen-address={address}",
        f"--collector.textfile.directory={pages}",
    ]  # fmt: skip
    return command, address


@contextmanager
def node_exporter(directory: Path, *options: str) -> Iterator[str]:
    """Runs a node exporter and yields its address."""
    command, address = node_exporter_command(directory)
    with child([*command, *options], directory / "node_exporter.log"):
        wait_until_ready(f"http://{address}/")
        yield address


@contextmanager
def idle_proxy(directory: Path, nameservers: list[str]) -> Iterator[str]:
    """Runs a proxy and yields its HTTP address. That of `up` would start only for a client."""
    file, http = directory / "proxy.toml", f"127.0.0.1:{take_port()}"
    lines = f'listen = "127.0.0.1:{take_port()}"\nnameservers = {json.dumps(nameservers)}\n'
    file.write_text(f'{lines}[http]\naddress = "{http}"\n')
    with child([*COMMAND, "proxy", "--config", str(file)], directory / "proxy.log"):
        wait_until_ready(f"http://{http}/livez")
        yield http


@contextmanager
def canary(directory: Path, nameservers: list[str]) -> Iterator[str]:
    """Runs a canary and yields its HTTP address."""
    file, address = directory / "canary.toml", f"127.0.0.1:{take_port()}"
    settings = {"name": MONITOR, "listen": address, "nameservers": nameservers}
    file.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()))
    with child([*COMMAND, "canary", "--config", str(file)], directory / "canary.log"):
        wait_until_ready(f"http://{address}/readyz")
        yield address


SILENT: Final = '{"route": {"receiver": "none"}, "receivers": [{"name": "none"}]}'
"""The configuration of an Alertmanager that notifies nobody."""


def alertmanager_command(directory: Path, config: str = SILENT) -> tuple[list[str], str]:
    """The command that runs an Alertmanager alone, and its address."""
    directory.mkdir()
    file, address = directory / "config.yml", f"127.0.0.1:{take_port()}"
    file.write_text(config)
    command = [
        binary("prometheus-alertmanager"), f"--config.file={file}",
        f"--storage.path={directory}/data",
        f"--web.listen-address={address}", "--cluster.listen-address=", "--log.level=warn",
    ]  # fmt: skip
    return command, address


def target(address: str, node_type: str, node_id: str) -> dict[str, Any]:
    named = {"cluster": "DefaultCluster", "node_type": node_type, "node_id": node_id, "host": "h"}
    labels = {name: value for name, value in named.items() if value}
    return {"targets": [address], "labels": labels}


def target_on(host: str, address: str, node_type: str, node_id: str) -> dict[str, Any]:
    """A target on loopback, labelled as if it were on a host of an inventory."""
    found = target(address, node_type, node_id)
    found["labels"] |= {"host": host, "instance": f"{host}:{address.rpartition(':')[2]}"}
    return found


def targets(reported: dict[str, Any]) -> list[dict[str, Any]]:
    """As the playbooks write them for a fleet, whose hosts have the names that `init` gives."""
    found = [
        target_on(f"{one['name']}{number}", one["http"], "broker", one["name"])
        for number, one in enumerate(reported["brokers"])
    ]
    for number, address in enumerate(reported["nameservers"], 1):
        ip, _, port = address.rpartition(":")
        host = f"ns{number}"
        found.append(target_on(host, f"{ip}:{int(port) + 2}", "nameserver", host))
    return found


def rules(directory: Path, shorter: dict[str, str], smaller: dict[str, str] | None = None) -> None:
    """Copies our rules: evaluated each second, alerts after two seconds, windows by `shorter`.

    `smaller` replaces amounts that expressions compare with.
    """
    for path in (ROOT / "grafana/rules").glob("*.yml"):
        text = path.read_text()
        if path.stem != "compat_exporter":  # its many rules cost CPU, and no alert waits for them
            text = text.replace("interval: 15s", "interval: 1s")
        text = re.sub(r"for: \S+", "for: 2s", text)
        text = re.sub(r"\[(\w+)\]", lambda found: f"[{shorter.get(found[1], found[1])}]", text)
        text = re.sub(
            r"offset (\w+)", lambda found: f"offset {shorter.get(found[1], found[1])}", text
        )
        for amount, less in (smaller or {}).items():
            text = re.sub(rf"(>|> 0\) <) {re.escape(amount)}(?![\d.])", rf"\1 {less}", text)
        (directory / path.name).write_text(text)


@dataclass(frozen=True)
class Tested:
    """How the copy of our rules differs, and where its alerts go; `itself`: it scrapes itself."""

    shorter: dict[str, str] = field(default_factory=dict)
    smaller: dict[str, str] = field(default_factory=dict)
    alertmanager: str = ""
    itself: bool = False
    scrape: dict[str, Any] = field(default_factory=dict)  # further settings of each job


def prometheus_command(
    directory: Path, jobs: dict[str, list[dict[str, Any]]], tested: Tested
) -> tuple[list[str], str]:
    """Writes the files of a Prometheus; the command that runs it, and its address."""
    directory.mkdir()
    rules(directory, tested.shorter, tested.smaller)
    address = f"127.0.0.1:{take_port()}"
    if tested.itself:
        jobs = {**jobs, "monitors": [target_on(MONITOR, address, "", "")]}
    for name, found in jobs.items():
        (directory / f"{name}.json").write_text(json.dumps(found))
    scrapes = [
        {
            "job_name": name,
            "honor_labels": True,
            **tested.scrape,
            "file_sd_configs": [{"files": [f"{directory}/{name}.json"]}],
        }
        for name in jobs
    ]
    config = {
        "global": {"scrape_interval": "2s", "scrape_timeout": "2s", "evaluation_interval": "1s"},
        "rule_files": [f"{directory}/*.yml"],
        "scrape_configs": scrapes,
    }
    if tested.alertmanager:
        receiver = {"static_configs": [{"targets": [tested.alertmanager]}]}
        config["alerting"] = {"alertmanagers": [receiver]}
    file = directory / "prometheus-config"
    file.write_text(json.dumps(config))
    command = [
        binary("prometheus"), f"--config.file={file}", f"--storage.tsdb.path={directory}/data",
        f"--web.listen-address={address}", "--log.level=warn", "--rules.alert.resend-delay=2s",
    ]  # fmt: skip
    return command, address


@contextmanager
def prometheus(
    directory: Path, jobs: dict[str, list[dict[str, Any]]], tested: Tested | None = None
) -> Iterator[str]:
    """Runs a Prometheus with our rules and these targets, and yields its address."""
    command, address = prometheus_command(directory, jobs, tested or Tested())
    with child(command, directory / "log"):
        wait_until_ready(f"http://{address}/-/ready")
        yield f"http://{address}"


def answers(url: str) -> bool:
    try:
        urllib.request.urlopen(url, timeout=5).close()
    except urllib.error.HTTPError as error:
        error.close()
        return False
    except OSError:
        return False
    return True


def wait_until_ready(url: str) -> None:
    wait_for(lambda: answers(url), f"an answer of {url}", READY_S, pause_s=0.2)


@contextmanager
def monitored(
    directory: Path,
    history_s: float = HISTORY_S,
    *,
    stand_in: bool = True,
    more: tuple[str, ...] = (),
    exporter_options: tuple[str, ...] = (),
    tested: Tested | None = None,
) -> Iterator[Monitored]:
    """Everything, with `history_s` of history; `stand_in`: figures of drills that never ran.

    `more`: further words of `up`.
    """
    up = [
        *COMMAND, "up", "--dir", str(directory / "cluster"), "--json", "--nameservers", "2",
        "--takeover", "manual",
        "--nameserver-port", "0", "--broker-port", "0", *more,
    ]  # fmt: skip
    directory.mkdir(exist_ok=True)
    with ExitStack() as stack:
        process = stack.enter_context(child(up, directory / "up.log"))
        assert process.stdout is not None
        reported = json.loads(process.stdout.readline())
        node = stack.enter_context(node_exporter(directory, *exporter_options))
        jobs = {"broker-trio": targets(reported), "node": [target_on("broker-a1", node, "", "")]}
        if stand_in:
            http = stack.enter_context(idle_proxy(directory, reported["nameservers"]))
            jobs["broker-trio"].append(target_on("proxy1", http, "proxy", "proxy1"))
            http = stack.enter_context(canary(directory, reported["nameservers"]))
            jobs["broker-trio"].append(target_on(MONITOR, http, "canary", MONITOR))
            drills = stack.enter_context(closing(MetricsPage(drill_figures)))
            jobs["drills"] = [target_on(MONITOR, drills.address, "drill", "drill")]
            backups = stack.enter_context(closing(MetricsPage(backup_figures)))
            jobs["backups"] = [target_on("broker-a1", backups.address, "", "")]
        tested = replace(tested or Tested(), itself=True)
        address = stack.enter_context(prometheus(directory / "prometheus", jobs, tested))
        running = Monitored(reported, address)
        for topic in ("orders", "bills"):
            words = ("bench", "produce", topic, "--rate", "50", "--tasks", "4", "--warm-up", "0")
            done = running.run(*words, "--count", "20")
            assert done.returncode == 0, done.stderr
            load = [*COMMAND, *words, "--seconds", "600", "-n", running.nameservers]
            stack.enter_context(child(load, directory / f"{topic}.log"))
        left = running.run("consume", "bills", "--group", "gone", "--from-first", "--count", "5")
        assert left.returncode == 0, left.stderr
        follow = [sys.executable, "-c", CONSUMER, *reported["nameservers"]]
        stack.enter_context(child(follow, directory / "consumer.log"))
        let_last("the load that the panels show", history_s)
        yield running
