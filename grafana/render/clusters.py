"""Runs the clusters whose dashboards are tested and drawn, and finds the moments to look at."""

import os
import signal
import time
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple

from broker_trio import NotAllowed
from broker_trio.client import blocking
from grafana.render.browser import View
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
from tests.waiting import let_last, wait_for

SHOWN_S: Final = 44
WARM_UP_S: Final = 10
WAIT_S: Final = 180.0
SHORTER: Final = {"5m": "15s"}  # what the start stirred up is forgotten
NO_TIME_SERVER: Final = ("--no-collector.timex",)  # A machine without one would raise ClockSkew.
NO_RESTART: Final = ("--restart-after", "3600")
ALL_UP: Final = "min(up) == 1 and min(brokertrio_ready) == 1"
HEALTHY: Final = (
    f"{ALL_UP} and min(brokertrio_nameserver_registered) == 1 and sum(brokertrio_may_write) == 1"
    ' and sum(brokertrio_replication_replicas{state="in_sync"}) == 1'
    " and max(cluster:brokertrio_ns_route_tables:count) == 1"
)
MASTER_DOWN: Final = (
    'count(ALERTS{alertname="BrokerMasterDown",alertstate="firing"}) and count(up == 0) == 1'
    ' and count(up{node_type="broker"} == 0) and max(brokertrio_canary_failing_seconds) > 10'
)
PAIR_DOWN: Final = 'max(max_over_time(up{node_type="broker"}[10s])) == 0'


class Views(NamedTuple):
    """An open cluster at three moments, and a cluster with accounts and TLS."""

    healthy: View
    master_down: View
    pair_down: View
    secured: View

    def choose(self, moment: str, uid: str) -> View:
        """What the dashboard with this uid shows at that moment."""
        return self.secured if uid == "bt-security" else getattr(self, moment)


def wait_for_view(running: Monitored, condition: str) -> View:
    """A range at whose end a query has a result. That end is past, so no scrape still adds to it."""
    end = 0

    def holds() -> bool:
        nonlocal end
        end = 2 * (int(time.time()) // 2) - 4  # a multiple of the graphs' step
        return bool(running.ask("query", query=condition, time=str(end))["result"])

    wait_for(holds, condition, WAIT_S, pause_s=1)
    return View(running.prometheus, end - SHOWN_S, end)


@contextmanager
def record_views(directory: Path) -> Iterator[Views]:
    """Load a manual pair, and kill its master, then its slave. Prometheus keeps all three states."""
    with ExitStack() as stack:
        secured = stack.enter_context(run_secured_cluster(directory / "secured"))
        running = stack.enter_context(run_healthy_cluster(directory))
        pids = {one["role"]: one["pid"] for one in running.ready_line["brokers"]}
        with send_other_kinds(running, directory):
            let_last("the load that the panels show", WARM_UP_S + SHOWN_S)
            healthy = wait_for_view(running, HEALTHY)
        with_accounts = wait_for_view(secured, ALL_UP)
        os.kill(pids["master"], signal.SIGKILL)
        master_down = wait_for_view(running, MASTER_DOWN)
        os.kill(pids["slave"], signal.SIGKILL)
        yield Views(healthy, master_down, wait_for_view(running, PAIR_DOWN), with_accounts)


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
