"""Writes the settings of the web console, and finds mistakes in the group `consoles`."""

import re
from collections.abc import Iterator

from broker_trio.model.parse.addresses import join_address
from rmq_inventory.instances import PROGRAMS, Groups, HostVars, address_of, nameservers_of, ports_of
from rmq_inventory.messages import per_mistake
from rmq_inventory.programs import merged, to_toml
from rmq_inventory.security.modes import KINDS, mode, sections
from rmq_inventory.variables import Variables, option

NAME = re.compile(r"[\w.-]+")


def console_address(variables: Variables) -> str:
    return join_address(address_of(variables), option(variables, "console_port"))


def console_file(hostvars: HostVars, groups: Groups, host: str) -> str:
    """The settings of a console as TOML. It signs with people's accounts, so it has no secret."""
    variables = hostvars[host]
    secured = sections(hostvars, groups, host)
    secured.get("auth", {}).pop("inner_file", None)
    names = [host, str(variables.get("ansible_host") or ""), *option(variables, "console_names")]
    names += [option(variables, "tls_certificate_name")] if "tls" in secured else []
    tree = {
        "listen": console_address(variables),
        "nameservers": nameservers_of(hostvars, groups["nameservers"]),
        "hosts": list(dict.fromkeys(filter(NAME.fullmatch, names))),
        "allow_insecure_listen": option(variables, "allow_insecure_listen"),
        "log_json": True,
        **secured,
    }
    return to_toml(merged(tree, option(variables, "console_settings")))


def console_problems(hostvars: HostVars, groups: Groups) -> list[str]:
    """Mistakes in the variables of consoles, each once."""
    hosts = groups.get("consoles", [])
    found = [(host, text) for host in hosts for text in _problems(hostvars, groups, host)]
    return per_mistake(found, groups)


def _problems(hostvars: HostVars, groups: Groups, host: str) -> Iterator[str]:
    variables, port = hostvars[host], option(hostvars[host], "console_port")
    if port in ports_of(variables, [name for name in PROGRAMS if host in groups.get(name, [])]):
        yield f"console_port {port} is a port of a server on this host: choose another"
    for name in option(variables, "console_names"):
        if not NAME.fullmatch(name):
            yield f"console_names: {name!r} is not a name; write one like console.example.org"
    for nameserver in groups.get("nameservers", [])[:1]:
        for kind in KINDS:
            if mode(variables, kind) != mode(hostvars[nameserver], kind):
                yield f"{kind}_mode differs from the cluster's: set it for the group all"
