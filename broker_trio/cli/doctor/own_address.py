"""Checks for `doctor` that a local server's address is this host's, and is not firewalled.

On a clone of a VM, or after the host got a new address, the settings name another machine. A
response from that machine would say nothing about this host, so `doctor` checks this first.
"""

from typing import Final

import trio

from broker_trio.model.addresses import host_of
from broker_trio.ops.doctor.findings import Finding
from broker_trio.ops.http import TIMEOUT_S
from broker_trio.runtime.addresses.moves import has_address, list_ips
from broker_trio.runtime.network import RealNetwork

FIREWALL_ADVICE: Final = "nft list ruleset; open the port, and restart nothing"


async def find_foreign_address(name: str, address: str) -> Finding | None:
    """Return a finding if this `host:port` resolves, but to no address of this host."""
    host = host_of(address).strip("[]")
    ips: list[str] = []
    with trio.move_on_after(TIMEOUT_S):
        ips = await list_ips(host)
    if not ips or any(map(has_address, ips)):
        return None
    where = address if host in ips else f"{address}, which is {ips[0]}"
    text = f"it is to listen on {where}, but this host does not have that address"
    advice = (
        "if this host has a new address, correct DNS, or correct the inventory and run the "
        "playbook site; if it is a clone of another host, disable the unit"
    )
    return Finding("fail", "address", name, text, advice)


async def find_dropped_port(name: str, address: str) -> Finding | None:
    """Return a finding if a handshake with this host's own `host:port` gets no response.

    The kernel completes it for a process that hangs, and refuses it if nothing listens.
    """
    network = RealNetwork()
    target = ""
    with trio.move_on_after(TIMEOUT_S) as limit:
        try:
            target = await network.look_up(address)
            limit.deadline = trio.current_time() + TIMEOUT_S
            await trio.aclose_forcefully(await network.connect(target))
        except OSError:
            return None  # The checks of DNS and of readiness report these.
    if not (target and limit.cancelled_caught):
        return None
    text = (
        f"a connection from this host to {address} is neither accepted nor refused: a firewall "
        "drops its packets, unless the queue of connections is full (ss -ltn)"
    )
    return Finding("fail", "firewall", name, text, FIREWALL_ADVICE)
