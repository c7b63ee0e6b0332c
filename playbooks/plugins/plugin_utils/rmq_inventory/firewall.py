"""Computes the addresses that a host's firewall lets in: the inventory's hosts, and clients.

The role `base` writes them into the host's nftables rules. Before that, preflight.yml reports
`unknown_names` and `cut_off`, the cases in which those rules would block the cluster itself.

A *firewall entry* is something to let in: a host's *cluster address* (`cluster_address`, or else
`ansible_host`), or an item of `base_client_networks` or `base_operator_networks`. `whose` chooses
between those two lists, as "client" or "operator". An entry becomes addresses like this:

    IP address or network ──▶ as it is written
    name ──▶ its addresses on that host, read by preflight: the controller may have another DNS
    anything else ──▶ refused, because a firewall without the entry would drop its packets

A packet has the source address that the sender's routes choose, which may differ from the one in
the inventory. So preflight also reads from which address each host reaches the others. Both
readings are in the host fact `peers`.
"""

import functools
import socket
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from broker_trio.model.parse.addresses import read_host

from .instances import (
    Groups,
    HostVars,
    address_of,
    all_instances,
    facts_of,
    hosts_of,
)
from .variables import Variables, option

Peers = Mapping[str, Mapping[str, Sequence[str]]]
"""By name or IP address: its `addresses` on a host, and the `sources` from which the host reaches it."""


def peers_of(hostvars: HostVars, groups: Groups, host: str) -> Peers:
    """Return the other hosts' addresses as a host resolves them.

    If the host cannot resolve a monitor, the controller resolves it instead. That is enough,
    because monitors connect to the servers and never the other way round.
    """
    found = dict(facts_of(hostvars, host).get("peers", {}))
    for monitor in groups.get("monitors", []):
        name = address_of(hostvars[monitor])
        if network_of(name) is None and not found.get(name, {}).get("addresses"):
            found[name] = {"addresses": looked_up(name), "sources": []}
    return found


def cluster_ip(hostvars: HostVars, groups: Groups, host: str) -> str:
    """A host's cluster address as an IP address: one that others can reach, IPv4 if possible."""
    name = address_of(hostvars[host])
    if network_of(name) is not None:
        return name
    found = peers_of(hostvars, groups, host).get(name, {}).get("addresses", [])
    return min(found, key=lambda each: (not is_outside(each), ":" in each), default=name)


@functools.cache
def looked_up(name: str) -> list[str]:
    """The addresses of a name on the controller; none for an unknown name."""
    try:
        return sorted({str(row[4][0]) for row in socket.getaddrinfo(name, 9)})
    except OSError:
        return []


def entries_of(
    hostvars: HostVars, groups: Groups, host: str, whose: str = "client"
) -> dict[str, str]:
    """Return a host's entries, each with the variable that it comes from, for error messages.

    If a host has both `cluster_address` and `ansible_host`, the latter is let in too, but only if
    it is an IP address: a name may be known only to the controller's ssh. Raises `ValueError`.
    """
    networks = client_networks if whose == "client" else operator_networks
    found = dict.fromkeys(networks(hostvars[host]), f"base_{whose}_networks")
    for each in hosts_of(groups):
        by_ssh = str(hostvars[each].get("ansible_host") or "").strip()
        name = "cluster_address" if hostvars[each].get("cluster_address") else "ansible_host"
        found[by_ssh if network_of(by_ssh) else ""] = ""
        found[address_of(hostvars[each])] = f"{name} of {each}"
    return {entry: found[entry] for entry in sorted(found) if entry}


def client_networks(variables: Variables) -> list[str]:
    """`base_client_networks`, each a network, an IP address or a name. Raises `ValueError`."""
    found = [entry.strip() for entry in option(variables, "base_client_networks")]
    for entry in found:
        if network_of(entry) is None and not _is_name(entry):
            raise ValueError(
                f"base_client_networks: {entry!r} is not a network; write one like 10.30.0.0/16"
            )
    return found


def operator_networks(variables: Variables) -> list[str]:
    """`base_operator_networks`, each a network or an IP address. Raises `ValueError`."""
    found: list[str] = option(variables, "base_operator_networks")
    for entry in found:
        if network_of(entry) is None:
            raise ValueError(
                f"base_operator_networks: {entry!r} is not a network; write one like 10.40.0.0/24"
            )
    return found


def names_to_resolve(hostvars: HostVars, groups: Groups, host: str) -> list[str]:
    """Names and addresses that preflight resolves on a host: entries of its firewall, and all hosts."""
    names = [entry for entry in entries_of(hostvars, groups, host) if network_of(entry) is None]
    return sorted({*names, *(address_of(hostvars[each]) for each in hosts_of(groups))} - {""})


def allowed_addresses(
    hostvars: HostVars, groups: Groups, host: str, whose: str = "client"
) -> dict[str, list[str]]:
    """The inventory's and the `client` or `operator` addresses, as `v4` and `v6`. Raises `ValueError`."""
    if lost := list(unknown_names(hostvars, groups, host)):
        raise ValueError("; ".join(lost))
    peers = peers_of(hostvars, groups, host)
    entries = entries_of(hostvars, groups, host, whose)
    found = sorted({text for entry in entries for text in _resolve_without_loopback(entry, peers)})
    return {
        "v4": [text for text in found if ":" not in text],
        "v6": [text for text in found if ":" in text],
    }


def followed_names(hostvars: HostVars, groups: Groups) -> list[str]:
    """The DNS names of the inventory's hosts, which each firewall resolves again while it runs."""
    entries = {address_of(hostvars[each]) for each in hosts_of(groups)}
    return sorted(entry for entry in entries if network_of(entry) is None and _is_name(entry))


def unknown_names(hostvars: HostVars, groups: Groups, host: str) -> Iterator[str]:
    """Yield an error for each name that a host cannot resolve, or resolves only to loopback.

    Loopback is accepted if the host's own cluster address is loopback too.
    """
    peers = peers_of(hostvars, groups, host)
    own = address_of(hostvars[host])
    is_cluster_on_loopback = not any(map(is_outside, _resolve_entry(own, peers)))
    for entry, variable in entries_of(hostvars, groups, host).items():
        if entry == own or _resolve_without_loopback(entry, peers):
            continue
        addresses = _resolve_entry(entry, peers)
        if addresses and is_cluster_on_loopback:
            continue
        what = f"means {addresses[0]}" if addresses else "does not resolve"
        yield (
            f"{variable}: {entry!r} {what} on this host, whose firewall would block it; write an "
            "IP address, such as cluster_address: 10.0.0.7"
        )


def cut_off(hostvars: HostVars, groups: Groups, host: str) -> Iterator[str]:
    """Yield an error for each source address of this host that another's firewall would drop."""
    peers = peers_of(hostvars, groups, host)
    closed: dict[str, list[str]] = {}
    for other in needed_by(hostvars, groups, host):
        route = peers.get(address_of(hostvars[other]), {"addresses": [], "sources": []})
        if not option(hostvars[other], "base_firewall"):
            continue
        entries = entries_of(hostvars, groups, other)
        texts = [text for entry in entries for text in _resolve_entry(entry, peers)]
        networks = [network for text in texts if (network := network_of(text)) is not None]
        for source in sorted(set(route["sources"]) - set(route["addresses"])):
            if not any(ip_address(source) in network for network in networks):
                closed.setdefault(source, []).append(other)
    for source, others in closed.items():
        yield (
            f"connects to {', '.join(others)} from {source}, which the firewall there would drop; "
            f"write cluster_address: {source}, or base_client_networks: [{source}]"
        )


def needed_by(hostvars: HostVars, groups: Groups, host: str) -> list[str]:
    """The hosts that a host's servers connect to: nameservers, and other members of its pairs."""
    brokers = all_instances(hostvars, groups["brokers"])
    names = {each["name"] for each in brokers if each["host"] == host}
    pairs = [each["host"] for each in brokers if each["name"] in names]
    return [each for each in dict.fromkeys([*groups["nameservers"], *pairs]) if each != host]


def network_of(entry: str) -> IPv4Network | IPv6Network | None:
    """The network or IP address in a text; None for a name."""
    try:
        return ip_network(entry, strict=False)
    except ValueError:
        return None


def is_outside(address: str) -> bool:
    """Whether an IP address is neither loopback nor link-local."""
    found = ip_address(address)
    return not (found.is_loopback or (found.version == 6 and found.is_link_local))


def own_address(peers: Peers) -> str:
    """An address from which a host reaches others, as an example in messages."""
    sources = (each for route in peers.values() for each in route["sources"])
    return next(filter(is_outside, sources), "10.0.0.7")


def _resolve_entry(entry: str, peers: Peers) -> Sequence[str]:
    """An entry's addresses on a host; none for a name that it does not know."""
    return [entry] if network_of(entry) else peers.get(entry, {}).get("addresses", [])


def _resolve_without_loopback(entry: str, peers: Peers) -> Sequence[str]:
    """An entry's addresses without those of a name that are loopback: they are the host itself."""
    found = _resolve_entry(entry, peers)
    return found if network_of(entry) else [text for text in found if is_outside(text)]


def _is_name(text: str) -> bool:
    try:
        return bool(read_host(text))
    except ValueError:
        return False
