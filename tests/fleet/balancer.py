"""HAProxy in a lab's network, with the file of docs/operating/pair-balancer.md."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from broker_trio.ops.lab.network import BRIDGE
from broker_trio.ops.lab.plan import CONTROLLER, NETWORK, PREFIX_BITS
from tests.fleet.controller import ROOT
from tests.fleet.plays import Fleet
from tests.interop.balancers import find_program

SOURCE: Final = NETWORK + "200"
VARIABLES: Final = {"broker_balancer": CONTROLLER, "broker_balancer_sources": [SOURCE]}
JAVA_DEFAULTS: Final = ("-Drocketmq.client.rebalance.waitInterval=20000", "-Dunhurried=true")
"""They undo what the driver does to speed up other tests."""


def documented_config(fleet: Fleet, hosts: list[str]) -> str:
    """The page has a line for each of two replicas, and says to treat a third like them."""
    page = (ROOT / "docs/operating/pair-balancer.md").read_text()
    (config,) = re.findall(r"(?s)```haproxy\n(.*?)```", page)
    start, _, options = re.match(r"(?s)(.*?)    server \S+ ([\d.]+)(.*?\n)", config).groups()
    start = start.replace("10.20.0.100", CONTROLLER).replace("10.20.0.5", SOURCE)
    servers = [f"    server {host} {fleet.lab.plan.host(host).address}{options}" for host in hosts]
    # The limit of open files may be too low here for so many connections.
    return start.replace("maxconn 16384", "maxconn 256") + "".join(servers)


@contextmanager
def running_haproxy(fleet: Fleet, hosts: list[str]) -> Iterator[None]:
    fleet.lab.inside("ip", "address", "add", f"{SOURCE}/{PREFIX_BITS}", "dev", BRIDGE)
    config = fleet.directory / "haproxy.cfg"
    config.write_text(documented_config(fleet, hosts))
    command = fleet.lab.network_command([find_program("haproxy"), "-db", "-f", str(config)])
    with (fleet.directory / "haproxy.log").open("wb") as log:
        haproxy = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        yield
    finally:
        haproxy.kill()
        haproxy.wait()
