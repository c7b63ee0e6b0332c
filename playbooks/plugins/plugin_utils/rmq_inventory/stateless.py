"""Describes the servers that keep no data, for their roles: console, gRPC proxy and canary.

All three run the cluster's release. A host that runs nothing else is checked just before it is
deployed, so that its loss blocks no work on the cluster.

The *console* is the web interface. An argument `kind` is "console", "proxy" or "canary". The
Ansible roles of the three call these filters to write their settings, the role `prometheus` scrapes
the targets, and preflight.yml reports `stateless_problems`.

The variable `host_now` has the facts that were read of a host. Among them, `stateless` lists the
kinds that are installed there.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from broker_trio.model.parse.addresses import join_address
from broker_trio.proxy.config import WORKERS_MAX

from ...module_utils.rmq_secured import known_as
from .canary import canary_auth_section
from .instances import (
    Facts,
    Groups,
    HostVars,
    address_of,
    canary_hosts,
    facts_of,
    has_optional_canary,
    nameservers_of,
    ports_of,
    proxy_hosts,
)
from .messages import per_mistake, playbook_command
from .security.changes import scrape_labels
from .security.modes import KINDS, sections, security_mode
from .servers import merged, to_toml
from .variables import Variables, option

NAME = re.compile(r"[\w.-]+")
WORKER_BYTES = 448 << 20  # A proxy's worker when both of its default buffers are full.


class ServerKind(NamedTuple):
    """What differs among the three. `probe` is the HTTP page that shows whether one is up."""

    role: str  # and the prefix of its variables
    title: str
    http_offset: int  # from its port to that of `probe`
    probe: str


SERVERS = {
    "console": ServerKind("console", "web console", 0, "livez"),
    "proxy": ServerKind("grpc_proxy", "gRPC proxy", 2, "readyz"),
    "canary": ServerKind("canary", "canary", 0, "readyz"),
}


def stateless_hosts(groups: Groups, kind: str) -> Sequence[str]:
    if kind == "canary":
        return canary_hosts(groups)
    return proxy_hosts(groups) if kind == "proxy" else groups.get("consoles", [])


def stateless_service(variables: Variables, kind: str) -> dict[str, str]:
    """The unit, the files and the addresses of a host's `console`, `proxy` or `canary`."""
    server = SERVERS[kind]
    host = address_of(variables)
    port = option(variables, f"{server.role}_port")
    scheme = "http" if security_mode(variables, "tls") == "disabled" else "https"
    http = join_address(host, port + server.http_offset)
    return {
        "kind": kind,
        "title": server.title,
        "unit": f"broker-trio-{kind}.service",
        "unit_file": f"/etc/systemd/system/broker-trio-{kind}.service",
        # Commands take each file in /etc/broker-trio itself for a broker's or a nameserver's.
        "settings_file": f"/etc/broker-trio/{kind}/{kind}.toml",
        "address": join_address(host, port),
        "http": http,
        "url": f"{scheme}://{http}",
        "probe": server.probe,
    }


def console_url(variables: Variables) -> str:
    """The URL that people open: with the first of a host's `console_names`, or else its address."""
    url = stateless_service(variables, "console")["url"]
    names = option(variables, "console_names")
    if not names:
        return url
    return f"{urlsplit(url).scheme}://{names[0]}:{option(variables, 'console_port')}"


def stateless_services(hostvars: HostVars, groups: Groups, host: str) -> list[dict[str, str]]:
    """Describe the console, proxy and canary that the inventory gives a host."""
    kinds = [kind for kind in SERVERS if host in stateless_hosts(groups, kind)]
    return [stateless_service(hostvars[host], kind) for kind in kinds]


def stateless_toml(hostvars: HostVars, groups: Groups, host: str, kind: str) -> str:
    """Return the settings file of a host's console, proxy or canary, as TOML."""
    variables = hostvars[host]
    mine = stateless_service(hostvars[host], kind)
    tree = {
        "listen": mine["address"],
        "nameservers": nameservers_of(hostvars, groups["nameservers"]),
        "allow_insecure_listen": option(variables, "allow_insecure_listen"),
        "log_json": True,
        **sections(hostvars, groups, host),
    }
    if kind == "canary":
        proxies = {
            name: stateless_service(hostvars[name], "proxy")["address"]
            for name in proxy_hosts(groups)
        }
        tree |= {
            "name": host,
            "cluster_name": option(variables, "cluster_name"),
            "proxies": proxies,
        }
        # `auth` and `tls` are there only if they are enabled. The canary has an account of its own
        # in place of the cluster secret, and verifies the proxies' certificates too.
        if "auth" in tree:
            tree["auth"] = canary_auth_section(hostvars, groups, host)
        if "tls" in tree:
            tree["tls"] = merged(tree["tls"], {"names": _names_of_proxies(hostvars, groups)})
    elif kind == "proxy":
        cluster = option(variables, "cluster_name")
        tree |= {"name": host, "cluster_name": cluster, "http": {"address": mine["http"]}}
        if option(variables, "grpc_proxy_worker_per_core"):
            tree["workers"] = _count_workers(facts_of(hostvars, host))
    else:
        # A console gets no cluster secret, because it signs with the accounts of its users.
        # `hosts` are the names by which a browser may open it.
        tree.get("auth", {}).pop("inner_file", None)
        names = [host, str(variables.get("ansible_host") or "")]
        names += option(variables, "console_names")
        names += [option(variables, "tls_certificate_name")] if "tls" in tree else []
        tree["hosts"] = list(dict.fromkeys(filter(NAME.fullmatch, names)))
    text = to_toml(merged(tree, option(variables, f"{SERVERS[kind].role}_settings")))
    return f"# Written by broker-trio's playbooks: change the inventory instead.\n{text}"


def _count_workers(facts: Facts) -> int:
    """Count a proxy's worker processes: one for each core, as far as the memory holds them."""
    fitting: int = min(facts["cores"], facts["memory_bytes"] // WORKER_BYTES, WORKERS_MAX)
    return max(fitting, 1)


def _names_of_proxies(hostvars: HostVars, groups: Groups) -> dict[str, str]:
    """`tls_certificate_name` by address."""
    return {
        address_of(hostvars[host]): name
        for host in proxy_hosts(groups)
        if (name := option(hostvars[host], "tls_certificate_name"))
    }


def proxy_targets(hostvars: HostVars, groups: Groups) -> list[dict[str, Any]]:
    """Return Prometheus' scrape targets for the proxies."""
    return [describe_target(hostvars, host, "proxy") for host in proxy_hosts(groups)]


def describe_target(hostvars: HostVars, host: str, kind: str) -> dict[str, Any]:
    """Return Prometheus' scrape target for a host's proxy or canary."""
    return {
        "targets": [stateless_service(hostvars[host], kind)["http"]],
        "labels": {
            "cluster": option(hostvars[host], "cluster_name"),
            "node_type": kind,
            "node_id": host,
            "host": host,
            **scrape_labels(hostvars[host]),
        },
    }


def proxies_to_remove(hostvars: HostVars, groups: Groups, hosts: Sequence[str]) -> list[str]:
    """The hosts that have a proxy, although the inventory gives them none."""
    return [
        host
        for host in hosts
        if "proxy" in facts_of(hostvars, host).get("stateless", [])
        and host not in proxy_hosts(groups)
    ]


def stateless_problems(hostvars: HostVars, groups: Groups) -> list[str]:
    """Mistakes in the variables of consoles, proxies and canaries, each once."""
    found = [
        (host, text)
        for kind in SERVERS
        for host in stateless_hosts(groups, kind)
        for text in _problems(hostvars, groups, host, kind)
    ]
    return per_mistake(list(dict.fromkeys(found)), groups)


def _problems(hostvars: HostVars, groups: Groups, host: str, kind: str) -> Iterator[str]:
    variables, (role, _, http_offset, _) = hostvars[host], SERVERS[kind]
    port = option(variables, f"{role}_port")
    ports = ports_of(variables, [name for name in groups if host in groups[name]])
    if ports.count(port) > 1 or ports.count(port + http_offset) > 1:
        yield f"{role}_port {port} is a port of a server on this host: choose another"
    names = [] if kind == "canary" else option(variables, f"{role}_names")
    for name in names:
        if not NAME.fullmatch(name):
            yield f"{role}_names: {name!r} is not a name; write one like {kind}.example.org"
    # A monitor that has a canary only by default may have other modes, until one is installed.
    # cluster_wide.py compares the modes of all other hosts.
    is_installed = kind in facts_of(hostvars, host).get("stateless", [])
    if is_installed and has_optional_canary(groups, host):
        yield from list_mode_differences(hostvars, groups, host)


def list_mode_differences(hostvars: HostVars, groups: Groups, host: str) -> Iterator[str]:
    """Yield an error if a host's auth_mode or tls_mode is not that of the first nameserver."""
    variables = hostvars[host]
    for nameserver in groups.get("nameservers", [])[:1]:
        for each in KINDS:
            if security_mode(variables, each) != security_mode(hostvars[nameserver], each):
                yield f"{each}_mode differs from the cluster's: set it for the group all"


def stateless_secret_problems(variables: Variables) -> list[str]:
    """Refuse to give a proxy's host a changed cluster secret, which the servers would not accept.

    The host reports its present secret as a digest, which `known_as` computes.
    """
    there = variables["host_now"]["facts"].get("security", {}).get("inner")
    if security_mode(variables, "auth") == "disabled" or not there:
        return []
    if there == [known_as(option(variables, "vault_inner_secret"))]:
        return []
    return [f"vault_inner_secret has changed: first run {playbook_command('rotate')} -e what=inner"]
