"""Finds the gRPC proxies for `bench capacity`, and reads the CPU time of their worker processes.

`bench capacity` raises a load through each proxy in steps, to work out how many workers a rate
needs. run.py calls `find_proxies` when it plans the run, and `read_proxy_metrics` before and after
each step. A `ProxyView` is what the nameservers know of a proxy from its heartbeats. `NAME` names
the benchmark's temporary topic, group and account.
"""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass

from broker_trio.client.access.credentials import Credentials
from broker_trio.client.admin.cluster import Cluster
from broker_trio.metrics.families_proxy import WORKER_CPU
from broker_trio.model.access.account import CLUSTER_USER
from broker_trio.model.addresses import is_loopback
from broker_trio.ops.capacity.load import NAME
from broker_trio.ops.capacity.readings import MetricsReading
from broker_trio.ops.capacity.safety import read_metrics
from broker_trio.ops.connection.identity import CommandIdentity
from broker_trio.ops.connection.target import ClusterTarget
from broker_trio.ops.connection.temporary_account import temporary_account
from broker_trio.ops.doctor.cluster_facts import fetch_proxies, find_http_address
from broker_trio.ops.errors import Failure
from broker_trio.proxy import has_client_packages
from broker_trio.wire.bodies.facts import ProxyView


class ProxyFailure(Failure):
    """One proxy cannot be measured. The run continues with the next."""


@dataclass(frozen=True, slots=True)
class LoadedProxy:
    """A proxy to measure, unless `problem` says why that is impossible."""

    name: str
    address: str
    http_address: str
    problem: str = ""


async def find_proxies(
    cluster: Cluster, target: ClusterTarget, names: Sequence[str]
) -> list[LoadedProxy]:
    """Return the named proxies, or all. Raises `Failure` for an unknown name."""
    views = await fetch_proxies(cluster, target.nameservers)
    known = [view.name for view in views]
    if unknown := [name for name in names if name not in known]:
        raise Failure(
            f"no proxy named {unknown[0]}; the nameservers list {', '.join(known) or 'none'}",
            "broker-trio doctor",
        )
    is_local = any(map(is_loopback, target.nameservers))
    return [inspect_proxy(one, is_local=is_local) for one in views if one.name in (names or known)]


def inspect_proxy(view: ProxyView, *, is_local: bool) -> LoadedProxy:
    """Decide whether a proxy can be measured. `is_local` means that the cluster is on this host."""
    http_address = find_http_address(view.address, view)
    problem = ""
    if view.is_silent:
        problem = f"it has sent no heartbeat for {view.silent_ms // 1_000} s"
    elif is_loopback(view.address) and not is_local:
        problem = "it listens only on its own host's loopback"
    elif not http_address:
        problem = (
            "its metrics cannot be read from here: its http.address is empty or on its loopback"
        )
    elif not has_client_packages():
        problem = "this installation lacks the packages of the extra proxy"
    return LoadedProxy(view.name, view.address, http_address, problem)


def open_account(cluster: Cluster) -> AbstractAsyncContextManager[Credentials | None]:
    """Return the account with which the load signs in at a proxy: normally the command's own.

    A command that signs with the servers' cluster secret gets a temporary account instead, because
    proxies refuse that secret.
    """
    own = cluster.calls.credentials
    if own is None or own.user != CLUSTER_USER:
        return nullcontext(own)
    rights = [{"topic": NAME, "actions": ["Pub", "Sub"]}, {"group": NAME, "actions": ["Sub"]}]
    return temporary_account(cluster.admin, NAME, rights)


async def read_proxy_metrics(proxy: LoadedProxy, identity: CommandIdentity) -> MetricsReading:
    """Return a reading that has the workers' CPU time. Raises `ProxyFailure`."""
    try:
        reading = await read_metrics(proxy.name, proxy.http_address, identity)
    except Failure as error:
        raise ProxyFailure(str(error)) from error
    if not reading.samples[WORKER_CPU]:
        raise ProxyFailure(f"{proxy.http_address}/metrics lacks {WORKER_CPU}")
    return reading
