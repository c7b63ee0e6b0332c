"""Bundles what commands and drills need to talk to a cluster."""

from dataclasses import dataclass

from broker_trio.client.admin.admin import Admin
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers


@dataclass(frozen=True, slots=True)
class Cluster:
    """Access to one cluster: `calls` sends a request to any server, `nameservers` finds routes."""

    calls: Calls
    nameservers: Nameservers

    @property
    def admin(self) -> Admin:
        return Admin(self.calls, self.nameservers)
