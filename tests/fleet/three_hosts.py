"""The layout that `init` proposes: three hosts with a nameserver and a replica each, and a monitor.

The lab only boots machines. Which of them are in the inventory, and as what, is `replicas` and
`nameserver_hosts`, which a test edits as an operator edits hosts.yml.
"""

from pathlib import Path
from typing import Any, Final

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.grafana_stub import build_stub
from tests.fleet.watched import Watched

MACHINES: Final = HostCounts(nodes=3, monitors=1)


class ThreeHosts(Watched):
    """A fleet whose inventory has the hosts that its attributes name."""

    def __init__(self, lab: Lab, bundle: Path, directory: Path) -> None:
        super().__init__(lab, bundle, directory)
        self.nameserver_hosts = [host.name for host in lab.plan.hosts[:3]]
        self.replicas = {host: broker_id for broker_id, host in enumerate(self.nameserver_hosts)}
        self.variables["grafana_package"] = str(build_stub(directory / "grafana"))

    def hosts_file(self) -> dict[str, Any]:
        def locate(host: str) -> dict[str, Any]:
            return {"ansible_host": self.lab.plan.host(host).address}

        tree = super().hosts_file()
        tree["all"]["children"] = {
            "nameservers": {"hosts": {host: locate(host) for host in self.nameserver_hosts}},
            "brokers": {
                "hosts": {
                    host: locate(host) | {"broker_name": "broker-a", "broker_id": broker_id}
                    for host, broker_id in self.replicas.items()
                }
            },
            "monitors": tree["all"]["children"]["monitors"],
        }
        return tree

    def replace(self, old: str, new: str) -> None:
        """The one edit by which a new host takes the place of an old one."""
        self.nameserver_hosts[self.nameserver_hosts.index(old)] = new
        self.replicas[new] = self.replicas.pop(old)

    def read_process_ids(self, hosts: list[str]) -> dict[str, list[str]]:
        """The process of each server, so that a test sees any restart."""
        units = ("broker-trio-broker@*", "broker-trio-nameserver*", "broker-trio-proxy*")
        words = ("systemctl", "show", "--value", "-p", "MainPID", *units)
        return {host: sorted(self.lab.execute(host, *words).stdout.split()) for host in hosts}
