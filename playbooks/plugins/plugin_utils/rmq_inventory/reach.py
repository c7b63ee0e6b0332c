"""Lists the connections that hosts need, for preflight to try, and the ports to open in firewalls.

a new host has no servers ───────────▶ it listens on their ports for a moment
the run will open a host's firewall ─▶ its ports are tried after that, in hosts.yml

The module rmq_reach does the listening and connecting. A *firewall manager* is firewalld or ufw.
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

HTTP = 2  # distances from a server's port
REPLICATION = 1


def is_new_host(hostvars: HostVars, host: str) -> bool:
    """Whether a host was read, and no playbook has changed it yet."""
    return facts_of(hostvars, host).get("has_etc") is False


def needed_ports(hostvars: HostVars, groups: Groups, host: str) -> set[tuple[str, int]]:
    """The other hosts and their ports that a host connects to."""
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
    """Those of a new host's ports on which nothing listens."""
    facts = facts_of(hostvars, host)
    if not is_new_host(hostvars, host) or not facts["has_address"] or len(hosts_of(groups)) < 2:
        return []
    return [port for port in ports if str(port) not in facts["taken"]]


def reachability_targets(
    hostvars: HostVars, groups: Groups, host: str, hosts: Sequence[str], is_later: bool = False
) -> list[dict[str, Any]]:
    """The `targets` of rmq_reach among `hosts`: in preflight, or later those that it left out."""
    if not facts_of(hostvars, host):
        return []
    peers = peers_of(hostvars, groups, host)
    found = []
    for other, port in sorted(needed_ports(hostvars, groups, host)):
        facts = facts_of(hostvars, other)
        variables = hostvars[other]
        route = peers.get(address_of(variables), {})
        # A wrong address, and a port of another program, are mistakes with their own messages.
        if other not in hosts or not facts.get("has_address") or not route.get("addresses"):
            continue
        owner = facts["taken"].get(str(port), "").removesuffix(".service")
        if owner and owner not in monitoring_ports(variables, groups):
            continue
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
    """The ports on which preflight listens."""
    ports: list[int] = variables.get("host_listens", {}).get("listening", [])
    return ports


def _will_open(variables: Variables, facts: Facts, port: int, sources: Sequence[str]) -> bool:
    """Whether a host's firewall drops a connection now, and the role base is going to change that."""
    firewall = facts["firewall"]
    if (admitted := firewall["admitted"].get(str(port))) is not None:
        networks = [ip_network(each, strict=False) for each in admitted]
        if not any(ip_address(each) in net for each in sources for net in networks):
            return True
    is_closed = firewall["manager"] and f"{firewall['zone']}:{port}/tcp" not in firewall["open"]
    return bool(is_closed and option(variables, "base_firewall"))


def blocked(variables: Variables) -> Iterator[str]:
    """The connections that a host could not open in preflight."""
    yield from variables.get("host_reached", {}).get("blocked", [])


def port_changes(firewall: Facts, ports: Sequence[str]) -> dict[str, list[str]]:
    """What to `close` and `open` in a firewall manager, and which ports are then `ours`.

    A port that the operator had opened never becomes ours, so that no playbook closes it.
    """
    if not firewall.get("manager"):
        return {"close": [], "open": [], "ours": []}
    wanted = {f"{firewall['zone']}:{port}" for port in ports}
    opened = set(firewall["opened"])
    closed = wanted - set(firewall["open"])
    found = {"close": opened - wanted, "open": closed, "ours": opened & wanted | closed}
    return {key: sorted(entries) for key, entries in found.items()}
