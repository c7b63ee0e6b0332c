"""Breaks nameservers: cuts them off, takes their files, asks them for nonsense."""

import shutil
from functools import partial
from typing import Final

from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.interop.breakable import Site
from tests.interop.faults.fault import AlertFault, let_go, repeating
from tests.waiting import wait_for

ASKED_EVERY_S: Final = 0.1


def cut_nameserver(site: Site) -> None:
    """Once Prometheus has the count of lost brokers, or it could not see that increase."""
    counts = partial(site.watch.samples, "brokertrio_ns_expirations_total", instant=True)
    wait_for(lambda: len(counts()) == len(site.pair.nameservers), "scrapes of the nameservers")
    site.pair.relays[1].cut()


def cut_nameservers(site: Site) -> None:
    for relay in site.pair.relays:
        relay.cut()


def stop_nameservers(site: Site) -> None:
    for nameserver in site.pair.nameservers:
        nameserver.stop()


def forget(site: Site) -> None:
    """Starts one without its files while the other, from which it would learn them, is away."""
    one, other = site.pair.nameservers
    other.stop()
    one.stop()
    shutil.rmtree(one.directory / "data")
    config = one.directory / "config.toml"
    config.write_text(config.read_text().replace("new = true\n", ""))
    one.start()


def ask_for_nonsense(site: Site) -> None:
    nameserver = site.held.enter_context(raw.connected(site.pair.nameserver.address))

    def ask() -> None:
        nameserver.ask(RequestCode.GET_ROUTEINFO_BY_TOPIC, {"topic": "nobody-has-it"})

    site.held.enter_context(repeating(ask, ASKED_EVERY_S))


def drain(site: Site) -> None:
    site.run("cluster", "drain", "broker-a")


def undrain(site: Site) -> None:
    site.run("cluster", "undrain", "broker-a")
    site.pair.fix()


NAMESERVERS: Final = {
    "nameservers_stopped": AlertFault(
        "both nameservers are stopped",
        raises={"NameserversAlmostGone", "NameserverDown"},
        do=stop_nameservers,
    ),
    "nameservers_cut_off": AlertFault(
        "both nameservers are cut off from both brokers",
        raises={"BrokerUnregisteredEverywhere", "BrokerUnregistered"},
        do=cut_nameservers,
    ),
    "nameserver_cut_off": AlertFault(
        "one nameserver is cut off from both brokers",
        raises={"NameserversDisagree", "BrokerUnregistered"},
        do=cut_nameserver,
    ),
    "forgotten": AlertFault(
        "a nameserver is started without its files while the other one is away",
        raises={"WitnessForgot"},
        do=forget,
    ),
    "nonsense": AlertFault(
        "a client asks a nameserver for a topic that nobody has, ten times a second",
        raises={"RouteNotFound"},
        do=ask_for_nonsense,
        undo=let_go,
    ),
    "left_drained": AlertFault(
        "`broker-trio cluster drain broker-a`, and nobody undrains it",
        raises={"AllBrokersDrained", "BrokerLeftDrained"},
        do=drain,
        undo=undrain,
    ),
}
