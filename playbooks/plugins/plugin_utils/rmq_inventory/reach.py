"""Lists the connections that hosts need, so that they can be tested, and the ports to open.

preflight.yml runs before a playbook changes anything. It has the module rmq_reach connect from each
host to the ports that this host needs on the others, in order to find firewalls between them. Two
cases need more:

A new host has no servers yet. So rmq_reach listens there for a moment, on the ports that the
servers will use (`ports_to_listen`).

A host's own firewall may block a port that this very run is going to open. The test of that port is
postponed until hosts.yml has applied the Ansible role `base`, which configures the firewall.

A host can have two firewalls: the nftables table that the playbooks install, and a firewall manager
(see plugins/module_utils/rmq_system.py), for which `port_changes` computes the changes.

The functions use these facts, which preflight has gathered with the module rmq_host:

    has_etc       whether /etc/broker-trio exists; it does not on a new host
    has_address   whether the host really has the address that the inventory gives it
    taken         by port, the unit or command that listens there, unless it is a broker-trio server
    listening     those of the host's ports on which anything listens
    firewall      manager    "firewalld", "ufw" or ""
                  zone       firewalld's zone for the host's address, or ""
                  open       the ports that are open in the manager, as ZONE:PORT/PROTOCOL
                  opened     the ports that the playbooks have opened there, in the same form
                  admitted   by port that our nftables table filters, the networks that it accepts
"""

from collections.abc import Iterator, Sequence
from ipaddress import ip_address, ip_network
from typing import Any

from .firewall import peers_of
from .instances import (
    Facts,
    Groups,
    HostVars,
    address_of,
    all_instances,
    facts_of,
    hosts_of,
    nameserver_of,
    proxy_hosts,
)
from .systems import hosts_with_release, monitoring_ports
from .variables import Variables, option

# Offsets from a server's main port to its other ports.
HTTP = 2
REPLICATION = 1


def is_new_host(hostvars: HostVars, host: str) -> bool:
    """Whether a host's facts were gathered, and show that no playbook has changed it yet."""
    return facts_of(hostvars, host).get("has_etc") is False


def needed_ports(hostvars: HostVars, groups: Groups, host: str) -> set[tuple[str, int]]:
    """Return (other host, port) for each connection that a host needs.

    A host with broker-trio installed connects to all nameservers and brokers. A broker's host also
    connects to the replication port of that broker's other replica. A monitor connects to the HTTP
    ports of servers and proxies, and to the monitoring programs.
    """
    brokers = all_instances(hostvars, groups["brokers"])
    servers = [(each["host"], each["port"]) for each in brokers]
    servers += [(each, nameserver_of(hostvars[each])["port"]) for each in groups["nameservers"]]
    found = set(servers if host in hosts_with_release(groups) else ())
    pairs = {each["name"] for each in brokers if each["host"] == host}
    found |= {(e["host"], e["port"] + REPLICATION) for e in brokers if e["name"] in pairs}
    if host in groups.get("monitors", []):
        proxies = [(e, option(hostvars[e], "grpc_proxy_port")) for e in proxy_hosts(groups)]
        found |= {(other, port + HTTP) for other, port in servers + proxies}
        for other in hosts_of(groups):
            found |= {(other, port) for port in monitoring_ports(hostvars[other], groups).values()}
    return {(other, port) for other, port in found if other != host}


def ports_to_listen(
    hostvars: HostVars, groups: Groups, host: str, ports: Sequence[int]
) -> list[int]:
    """Return those of a new host's `ports` that are free, for rmq_reach to listen on."""
    facts = facts_of(hostvars, host)
    if not is_new_host(hostvars, host) or not facts["has_address"] or len(hosts_of(groups)) < 2:
        return []
    return [port for port in ports if str(port) not in facts["taken"]]


def reachability_targets(
    hostvars: HostVars, groups: Groups, host: str, hosts: Sequence[str], is_later: bool = False
) -> list[dict[str, Any]]:
    """Return the ports on `hosts` that rmq_reach is to test from `host`, as its option `targets`.

    preflight.yml gets all but the postponed ports. hosts.yml sets `is_later`, and gets only those.
    A target's `listens` says that something listens there, so that a refused connection means a
    firewall and not a stopped server.
    """
    if not facts_of(hostvars, host):
        return []
    peers = peers_of(hostvars, groups, host)
    found = []
    for other, port in sorted(needed_ports(hostvars, groups, host)):
        facts = facts_of(hostvars, other)
        variables = hostvars[other]
        # The other host's `addresses` as this host resolves them, and the `sources` from which this
        # host's packets would be sent to them.
        route = peers.get(address_of(variables), {})
        # No test if the other host is not among `hosts`, was not read, lacks its address, or does
        # not resolve here. Other checks report a wrong address.
        if other not in hosts or not facts.get("has_address") or not route.get("addresses"):
            continue
        # No test either if a foreign program has the port, which another check reports. Our
        # monitoring programs appear in `taken` too, and their ports are tested.
        owner = facts["taken"].get(str(port), "").removesuffix(".service")
        if owner and owner not in monitoring_ports(variables, groups):
            continue
        # Each port is tested once: later if the run is going to open it, and otherwise now.
        if is_later != _will_open(variables, facts, port, route["sources"]):
            continue
        listens = facts["listening"] + ([] if is_later else _list_probed_ports(variables))
        manager = facts["firewall"]["manager"]
        where = f"{manager} on {other}, and in " if manager else ""
        found.append(
            {
                "host": other,
                "address": address_of(variables),
                "port": port,
                "listens": port in listens,
                "remedy": f"allow that in {where}the firewalls and security groups between them",
            }
        )
    return found


def _list_probed_ports(variables: Variables) -> list[int]:
    """Return the ports on which rmq_reach listens for preflight (its result `host_listens`)."""
    ports: list[int] = variables.get("host_listens", {}).get("listening", [])
    return ports


def _will_open(variables: Variables, facts: Facts, port: int, sources: Sequence[str]) -> bool:
    """Whether a host's firewall drops connections from `sources`, until this run opens the port."""
    firewall = facts["firewall"]
    if (admitted := firewall["admitted"].get(str(port))) is not None:
        networks = [ip_network(each, strict=False) for each in admitted]
        if not any(ip_address(each) in net for each in sources for net in networks):
            return True
    is_closed = firewall["manager"] and f"{firewall['zone']}:{port}/tcp" not in firewall["open"]
    return bool(is_closed and option(variables, "base_firewall"))


def blocked(variables: Variables) -> Iterator[str]:
    """Yield an error for each connection that a host failed to open in preflight.

    `host_reached` is the registered result of rmq_reach.
    """
    yield from variables.get("host_reached", {}).get("blocked", [])


def port_changes(firewall: Facts, ports: Sequence[str]) -> dict[str, list[str]]:
    """Return the ports to `close` and to `open` in a firewall manager, and which are then `ours`.

    `ports` are those that should be open, as PORT/PROTOCOL. `ours` becomes the next run's fact
    `opened`. A port that the operator had opened never becomes ours, so that no playbook closes it.
    """
    if not firewall.get("manager"):
        return {"close": [], "open": [], "ours": []}
    wanted = {f"{firewall['zone']}:{port}" for port in ports}
    opened = set(firewall["opened"])
    # Wanted but still closed, so these are the ports to open.
    closed = wanted - set(firewall["open"])
    found = {"close": opened - wanted, "open": closed, "ours": opened & wanted | closed}
    return {key: sorted(entries) for key, entries in found.items()}
