"""Gives commands and drills a cluster's admin client, nameservers and typed requests."""

from dataclasses import dataclass

from broker_trio.client.admin.admin import Admin
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers


@dataclass(frozen=True, slots=True)
class Cluster:
    """The argument of a command's coroutine."""

    calls: Calls
    nameservers: Nameservers

    @property
    def admin(self) -> Admin:
        return Admin(self.calls, self.nameservers)
