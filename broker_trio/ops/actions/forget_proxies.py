"""Removes proxies that are gone for good from the nameservers' lists (namesrv/proxies.py).

It sends in each proxy's name the last heartbeat, which a clean stop would have sent. So it needs
the cluster secret if accounts are enforced. A proxy that comes back is listed again by itself.
"""

from collections.abc import Collection

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.partial import report_problems
from broker_trio.client.errors import NotAllowed
from broker_trio.model.codes import RequestCode
from broker_trio.ops.errors import Failure, SafetyRefusal
from broker_trio.ops.text import now_ms
from broker_trio.wire.bodies.facts import PROXY_SILENT_S, ProxyView
from broker_trio.wire.headers.route import ProxyHeartbeatRequestHeader


async def forget_proxies(cluster: Cluster, addresses: Collection[str]) -> list[str]:
    """Drop the proxies at these addresses, and return the addresses that a nameserver has dropped.

    Raises `SafetyRefusal`, and drops none, if any nameserver still gets heartbeats from one of
    them. A nameserver that fails is an omission (client/admin/partial.py).
    """
    listed = await _fetch_listed(cluster, addresses)
    running = {view.address for views in listed.values() for view in views if not view.is_silent}
    if running:
        raise SafetyRefusal(
            f"heartbeats still come from {', '.join(sorted(running))}, so no proxy was forgotten",
            f"stop the proxy; if it has just died, try again in {PROXY_SILENT_S:g} s",
        )
    forgotten: set[str] = set()

    async def drop_at(nameserver: str) -> None:
        for view in listed[nameserver]:
            last = ProxyHeartbeatRequestHeader(
                name=view.name, address=view.address, version=view.version, stopping=True
            )
            await cluster.calls.ask(nameserver, RequestCode.PROXY_HEARTBEAT, last)
            forgotten.add(view.address)

    problems = (await ask_each({one: one for one in listed}, drop_at)).problems
    for problem in problems.values():
        if isinstance(problem, NotAllowed) and not forgotten:
            advice = "run it with sudo on a server's host, where it uses the cluster secret"
            raise Failure(str(problem), advice)
    report_problems(problems)
    return [address for address in addresses if address in forgotten]


async def _fetch_listed(cluster: Cluster, addresses: Collection[str]) -> dict[str, list[ProxyView]]:
    """Return, for each nameserver that responds, its proxies at these addresses."""
    hosts = cluster.admin.hosts

    async def fetch(nameserver: str) -> list[ProxyView]:
        response = await hosts.facts(nameserver, now_ms)
        if response is None:  # Apache's nameserver lists no proxies.
            return []
        facts, _ = response
        return [view for view in facts.proxies if view.address in addresses]

    return (await ask_each({one: one for one in hosts.nameservers}, fetch)).partial()
