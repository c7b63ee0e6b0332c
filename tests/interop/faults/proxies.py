"""Breaks the gRPC proxy: kills it, and takes its master or its nameservers away."""

from typing import Final

from tests.interop.breakable import Site
from tests.interop.faults.fault import AlertFault, let_go
from tests.interop.faults.nameservers import cut_nameservers
from tests.interop.monitored import COMMAND, child
from tests.waiting import wait_for


def send_by_grpc(site: Site) -> None:
    """Until `let_go`; returns once Prometheus has counted some."""
    words = ["ledger", "write", "orders", "--proxy", site.pair.proxy.address, "--rate", "20"]
    words += [
        "-o",
        str(site.directory / "grpc.cbor"),
        "--timeout",
        "2",
        "-n",
        site.watch.nameservers,
    ]
    site.held.enter_context(child([*COMMAND, *words], site.directory / "grpc.log"))
    counted = "increase(brokertrio_proxy_messages_total[10s]) > 0"
    wait_for(lambda: site.watch.samples(counted, instant=True), "messages through the proxy")


def kill_proxy(site: Site) -> None:
    send_by_grpc(site)
    site.pair.proxy.stop(kill=True)


def kill_master(site: Site) -> None:
    send_by_grpc(site)
    site.pair.master.stop(kill=True)


PROXIES: Final = {
    "proxy_killed": AlertFault(
        "the only proxy is killed while a client sends through it",
        raises={"ProxyDown", "AllProxiesDown"},
        do=kill_proxy,
        undo=let_go,
        finds={"ProxyDown": "on its host: systemctl status broker-trio-proxy"},
    ),
    "proxy_without_master": AlertFault(
        "the master of a manual pair is killed while a client sends through the proxy",
        raises={"ProxyCallsFailing"},
        do=kill_master,
        undo=let_go,
    ),
    "proxy_cut_off": AlertFault(
        "both nameservers are cut off from the proxy",
        raises={"ProxyWithoutNameservers"},
        do=cut_nameservers,
    ),
}
