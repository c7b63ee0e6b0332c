"""Draws docs/pictures: the dashboards over a running pair, with Grafana's own components.

    cp -r grafana/render DIR; cd DIR; npm install; npm run bundle     once: 432 MB, two minutes
    BROKER_TRIO_RENDER=DIR python -m grafana.render.draw     five minutes; wants chromium on PATH

bt-overview-fault.png is the overview after a manual pair has lost its master.

By hand only. A real Prometheus answers each panel's queries (tests/interop/monitored.py); a page
with those responses is opened in a headless Chromium. Grafana's components have no state
timeline and no heatmap (they are plugins of its server): app.tsx draws those two by itself.
"""

import json
import os
import signal
import subprocess
import tempfile
import time
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from os import environ
from pathlib import Path
from typing import Any, Final

from broker_trio import NotAllowed
from broker_trio.client import blocking
from grafana.src.__main__ import ROOT
from grafana.src.dashboards import DASHBOARDS, overview
from tests.interop.error_panels import expand
from tests.interop.faults.fault import repeating
from tests.interop.monitored import (
    COMMAND,
    Monitored,
    Tested,
    alertmanager_command,
    child,
    monitored,
    prometheus,
    targets,
    wait_until_ready,
)
from tests.interop.secured.site import SECRET, secured_up
from tests.interop.test_dashboards import combinations

PICTURES: Final = ROOT / "docs/pictures"
HISTORY_S: Final = 30
SETTLE_S: Final = 20  # Rates have reached their level by then.
FAULT_S: Final = 15
SHORTER: Final = {"5m": "15s"}  # what the start stirred up is forgotten
NO_TIME_SERVER: Final = ("--no-collector.timex",)  # A machine without one would raise ClockSkew.
NO_RESTART: Final = ("--restart-after", "600")
WIDTH, CELL, HEAD = 1600, 34, 56
PAGE: Final = """<!doctype html><meta charset="utf-8"><link rel="stylesheet" href="{build}/bundle.css">
<body style="margin:0"><div id="root"></div><script>window.BOARD = {board}
Date.now = () => window.BOARD.to  // "a minute ago" is counted from when it was asked</script>
<script src="{build}/bundle.js"></script>"""


def answered(running: Monitored, board: dict[str, Any]) -> dict[str, Any]:
    """The dashboard with the responses to its queries in it, under the last choice of variables."""
    variables = [one for one in board["templating"]["list"] if one["type"] == "query"]
    *_, chosen = combinations(running, variables, {"one": "$1"})
    now = time.time()
    board["from"], board["to"] = (now - HISTORY_S) * 1000, now * 1000
    for panel in board["panels"]:
        for target in panel.get("targets", []):
            expr = expand(target["expr"].replace('"$1"', '"${one}"'), chosen)
            span = {"start": f"{now - HISTORY_S}", "end": f"{now}", "step": "1"}
            instant = target.get("instant", False)
            response = running.ask(
                "query" if instant else "query_range",
                query=expr,
                **({"time": f"{now}"} if instant else span),  # one moment for all of a table
            )
            target["result"] = response["result"]
    return board


def draw(board: dict[str, Any], directory: Path) -> None:
    """One PNG."""
    page = directory / f"{board['uid']}.html"
    page.write_text(
        PAGE.format(
            build=(Path(environ["BROKER_TRIO_RENDER"]) / "build").resolve().as_uri(),
            board=json.dumps(board),
        )
    )
    positions = [panel["gridPos"] for panel in board["panels"]]
    height = max(one["y"] + one["h"] for one in positions) * CELL + HEAD
    as_root = ["--no-sandbox"] if os.geteuid() == 0 else []
    PICTURES.mkdir(exist_ok=True)
    subprocess.run(
        [
            "chromium", "--headless", *as_root, "--disable-gpu", "--hide-scrollbars", "--no-first-run",
            "--disable-background-networking", "--disable-component-update", "--disable-sync",
            f"--user-data-dir={directory / board['uid']}",
            f"--window-size={WIDTH},{height}", "--virtual-time-budget=8000",
            "--allow-file-access-from-files", f"--screenshot={PICTURES / board['uid']}.png", page.as_uri(),
        ],
        check=True, capture_output=True, timeout=120,
    )  # fmt: skip


@contextmanager
def run_secured_cluster(directory: Path) -> Iterator[Monitored]:
    """A broker with accounts and TLS, and a client of which every second send is denied."""
    directory.mkdir()
    with ExitStack() as stack:
        site, reported = stack.enter_context(secured_up(directory, "--single"))
        ca_file = site.files.admin["ca_file"]
        account = {"username": "broker-trio", "password_file": site.files.identity.secret_file}
        scrape = {"scheme": "https", "tls_config": {"ca_file": ca_file}, "basic_auth": account}
        jobs = {"broker-trio": targets(reported)}
        address = stack.enter_context(
            prometheus(directory / "prometheus", jobs, Tested(scrape=scrape))
        )
        site.run("topic", "create", "Topic-orders")
        mq = stack.enter_context(
            blocking.connect(site.nameserver, user="shop", secret=SECRET, ca_file=ca_file)
        )

        def send() -> None:
            mq.send("Topic-orders", "allowed")
            with suppress(NotAllowed):
                mq.send("forbidden", "denied")

        stack.enter_context(repeating(send, 0.5))
        yield Monitored(reported, address)


@contextmanager
def run_healthy_cluster(directory: Path) -> Iterator[Monitored]:
    """A monitored pair for which no alert fires: it has an Alertmanager, and no absent group."""
    command, address = alertmanager_command(directory / "alertmanager")
    tested = Tested(SHORTER, alertmanager=address)
    with child(command, directory / "alertmanager.log"):
        wait_until_ready(f"http://{address}/-/ready")
        with monitored(
            directory, history_s=0, more=NO_RESTART, exporter_options=NO_TIME_SERVER, tested=tested
        ) as running:
            running.run("group", "delete", "gone", "--yes").check_returncode()
            yield running


@contextmanager
def send_other_kinds(running: Monitored, directory: Path) -> Iterator[None]:
    """Adds a reset, lite topics, timers and gRPC to the load, so that their panels show something."""
    running.run("topic", "create", "chats", "--lite").check_returncode()
    running.run("offset", "reset", "billing", "orders", "--to", "last", "--yes").check_returncode()
    proxy = tomllib.loads((directory / "proxy.toml").read_text())["listen"]
    by_grpc = [*COMMAND, "ledger", "write", "orders", "--proxy", proxy, "--rate", "10"]
    by_grpc += ["-o", str(directory / "grpc.cbor"), "-n", running.nameservers]
    numbers = count()
    with (
        child(by_grpc, directory / "grpc.log"),
        blocking.connect(running.ready_line["nameservers"]) as mq,
    ):

        def send() -> None:
            mq.send("chats", "hello", lite_topic=f"chat-{next(numbers)}")
            mq.send("orders", "later", delay=10)

        with repeating(send, 0.5):
            yield


def answer_all(running: Monitored, secured: Monitored) -> list[dict[str, Any]]:
    return [
        answered(secured if board.uid == "bt-security" else running, board.to_json())
        for board in DASHBOARDS
    ]


def answer_after_fault(running: Monitored) -> dict[str, Any]:
    """The overview, with the master killed and nobody who promotes its slave."""
    (master,) = (one["pid"] for one in running.ready_line["brokers"] if one["role"] == "master")
    os.kill(master, signal.SIGKILL)
    time.sleep(FAULT_S)
    board = answered(running, overview.dashboard().to_json())
    return board | {"uid": f"{board['uid']}-fault"}


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with (
            run_secured_cluster(directory / "secured") as secured,
            run_healthy_cluster(directory) as running,
        ):
            with send_other_kinds(running, directory):
                time.sleep(SETTLE_S + HISTORY_S)
                boards = answer_all(running, secured)
            boards.append(answer_after_fault(running))
        for board in boards:
            draw(board, directory)


if __name__ == "__main__":
    main()
