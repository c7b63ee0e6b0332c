"""Breaks what the canary sees, and the canary. It runs only during these faults."""

import json
from contextlib import ExitStack
from typing import Final

from tests.interop.breakable import Site
from tests.interop.faults.fault import AlertFault, let_go
from tests.interop.faults.nameservers import cut_nameservers
from tests.interop.monitored import canary, target
from tests.waiting import wait_for


def start_canary(site: Site, stack: ExitStack) -> None:
    """It reaches the nameservers through their relays. Returns once Prometheus has its probes."""
    nameservers = [relay.address for relay in site.pair.relays]
    address = stack.enter_context(canary(site.directory, nameservers))
    file = site.prometheus.directory / "broker-trio.json"
    before = file.read_text()
    file.write_text(json.dumps([*json.loads(before), target(address, "canary", "canary")]))
    site.held.callback(file.write_text, before)
    works = f'brokertrio_canary_probes_total{{instance="{address}",path="direct",result="ok"}} > 0'
    wait_for(lambda: site.watch.samples(works, instant=True), "probes of the canary")


def cut_canary_off(site: Site) -> None:
    start_canary(site, site.held)
    cut_nameservers(site)


def stop_canary(site: Site) -> None:
    with ExitStack() as stack:
        start_canary(site, stack)


CANARY: Final = {
    "canary_cut_off": AlertFault(
        "the nameservers run, and the canary cannot reach them",
        raises={"CanaryFailing"},
        do=cut_canary_off,
        undo=let_go,
    ),
    "canary_stopped": AlertFault(
        "the canary is stopped", raises={"CanarySilent"}, do=stop_canary, undo=let_go
    ),
}
