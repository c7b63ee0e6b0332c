"""Refuses changes of a running cluster's modes and secrets that would lock somebody out.

preflight.yml calls these filters before a playbook changes anything. `security_change_problems`
compares the inventory with the hosts' files. Preflight also runs the commands of `lockout_commands`
on a host, and passes their results to `lockouts`.

`auth_mode` and `tls_mode` each move one step a run: disabled ◀──▶ permissive ◀──▶ enforcing. With
`permissive`, servers still admit clients without an account or without TLS. They record each
request that `enforcing` would refuse, as a would-be denial, which `broker-trio account gaps` lists.
The steps away from `permissive` have conditions:

    to enforcing ──────▶ no would-be denials or plaintext clients, after a day of observation
    TLS to disabled ───▶ no TLS clients

A secret may change only through rotate.yml. `inner` is the cluster secret, with which servers
sign their requests. `pair` is the key that a master broker and its slave share. Hosts report a
secret only as a short digest, which `known_as` computes.

The variable `host_now` has the facts that preflight has read of a host, and `on_host` returns those
on security. The fact `late` lists the brokers whose files have changed since they started.
"""

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import Any

from broker_trio.model.addresses import host_of
from broker_trio.model.names import CANARY_ACCOUNT

from ....module_utils.rmq_secured import known_as
from ..firewall import network_of, peers_of
from ..instances import (
    NAMESERVER_UNIT,
    SERVER_GROUPS,
    Facts,
    Groups,
    HostVars,
    address_of,
    all_instances,
    canary_hosts,
    hosts_of,
    proxy_hosts,
)
from ..messages import per_mistake, playbook_command
from ..variables import Variables, option
from .files import on_host
from .modes import KINDS, is_closed, is_secured, security_mode

# How long each server must have recorded would-be denials.
NOTED_HOURS_MIN = 24
PROXIES_LATER_MS = 3_600_000  # proxies restart last, and do not sign until then
NAMED_MAX = 20
# The inventory's variable for each secret.
ROTATED = {"inner": "vault_inner_secret", "pair": "broker_pair_key"}
OVERRULE = "-e enforce_anyway=true changes the mode anyway"


def running(variables: Variables) -> dict[str, Facts]:
    """Return a host's running servers, by instance name ("nameserver", or such as broker-a-1).

    Each has the `auth` and `tls` modes of its settings file, and in `pair` the digests of its keys.
    """
    units = variables.get("host_now", {}).get("facts", {}).get("units", {})
    return {
        name: each
        for name, each in on_host(variables)["programs"].items()
        if units.get(_unit(name)) == "active"
    }


def _unit(name: str) -> str:
    return NAMESERVER_UNIT if name == "nameserver" else f"broker-trio-broker@{name}.service"


def security_mode_steps(hostvars: HostVars, hosts: Sequence[str]) -> dict[str, str]:
    """Return the new modes of servers that are `permissive` now, each with one host of theirs.

    A key is the kind and the inventory's mode, such as "tls enforcing".
    """
    found: dict[str, str] = {}
    for host in hosts:
        variables = hostvars[host]
        for kind in KINDS:
            if any(each[kind] == "permissive" for each in running(variables).values()):
                found.setdefault(f"{kind} {security_mode(variables, kind)}", host)
    return found


def security_change_problems(hostvars: HostVars, groups: Groups, hosts: Sequence[str]) -> list[str]:
    """Why the hosts cannot get the inventory's modes, secrets and certificates in this run."""
    found = [(host, text) for host in hosts for text in _problems(hostvars[host])]
    return per_mistake(found, groups)


def _problems(variables: Variables) -> Iterator[str]:
    yield from variables.get("host_tls_problems", [])
    for name, server in running(variables).items():
        for kind in KINDS:
            now = server[kind]
            wanted = security_mode(variables, kind)
            is_late = name in variables["host_now"]["facts"]["late"]
            if {now, wanted} == {"disabled", "enforcing"}:
                yield (
                    f"{kind}_mode cannot go from {now} to {wanted} while the cluster runs: "
                    f"first set {kind}_mode: permissive and allow_insecure_listen: true, "
                    f"and run {playbook_command('site')}"
                )
            elif is_late and (now, wanted) == ("permissive", "enforcing"):
                yield f"the run with {kind}_mode: permissive was not finished: run it again first"
    for what in unrotated(variables):
        yield (
            f"its servers use another secret than {ROTATED[what]}: put that back, or change it in "
            f"a secured cluster with {playbook_command('rotate')} -e what={what}"
        )


def unrotated(variables: Variables) -> Iterator[str]:
    """`inner` and `pair` where running servers have any other secret than the inventory's."""
    for server in running(variables).values():
        secrets = {}
        if "disabled" not in (server["auth"], security_mode(variables, "auth")):
            secrets["inner"] = option(variables, ROTATED["inner"]), on_host(variables)["inner"]
        if server["pair"] and is_secured(variables):
            secrets["pair"] = str(variables.get(ROTATED["pair"], "")), server["pair"]
        for what, (secret, known) in secrets.items():
            if secret and set(known) - {known_as(secret)}:
                yield what


def lockout_commands(
    hostvars: HostVars, groups: Groups, hosts: Sequence[str]
) -> list[dict[str, Any]]:
    """Return the commands that show who would be locked out by this run.

    Each has its `step` (such as "tls enforcing"), the `host` to run it on, and `words`, the
    arguments of `broker-trio`. `ours` and `proxies` are addresses of the cluster's own processes,
    which `lockouts` must not take for clients.
    """
    steps = security_mode_steps(hostvars, hosts)
    brokers = all_instances(hostvars, groups["brokers"]) if steps else []
    also = [
        f"--also={e['address']}" for e in brokers if e["instance"] in running(hostvars[e["host"]])
    ]
    denials = ["account", "gaps", *also]
    asked = {
        "auth enforcing": [denials],
        "tls enforcing": [denials, ["client", "list", "--plaintext"]],
        "tls disabled": [["client", "list", "--encrypted"]],
    }
    return [
        {
            "step": step,
            "host": host,
            "words": words,
            "ours": _list_unsigned_servers(hostvars, groups, host),
            # Canaries, too, get their account only after the servers have restarted.
            "proxies": _addresses(
                hostvars, groups, host, proxy_hosts(groups) + canary_hosts(groups)
            ),
        }
        for step, host in steps.items()
        for words in asked.get(step, [])
    ]


def _list_unsigned_servers(hostvars: HostVars, groups: Groups, host: str) -> list[str]:
    """The addresses of our servers, if they do not sign and so are listed among the clients."""
    if all(each["auth"] != "disabled" for each in running(hostvars[host]).values()):
        return []
    ours = hosts_of(groups, (*SERVER_GROUPS, "proxies")) + canary_hosts(groups)
    return _addresses(hostvars, groups, host, ours)


def _addresses(hostvars: HostVars, groups: Groups, host: str, others: Sequence[str]) -> list[str]:
    peers = peers_of(hostvars, groups, host)
    names = [address_of(hostvars[each]) for each in others]
    return [found for name in names for found in peers.get(name, {}).get("addresses", [name])]


def lockouts(
    results: Sequence[Mapping[str, Any]], variables: Variables, now: float | None = None
) -> list[str]:
    """Return a line for each client that would be locked out, and for each doubt about that.

    `results` are those of running `lockout_commands`, and each has its command in `lockout_query`.
    """
    found: list[str] = []
    for result in results:
        query = result["lockout_query"]
        command = "broker-trio " + " ".join(w for w in query["words"] if "=" not in w)
        if result.get("rc") != 0:
            lines = [f"{command} failed: {result.get('stderr') or result.get('msg')}"]
        else:
            data = json.loads(result["stdout"])
            lines = list(dict.fromkeys(_list_lockouts(query, data, variables, now or time.time())))
        if len(lines) > NAMED_MAX:
            lines[NAMED_MAX:] = [f"and {len(lines) - NAMED_MAX} more: {command}"]
        found += [f"{query['step'].replace(' ', '_mode: ')}: {line}" for line in lines]
    return [*found, OVERRULE] if found else []


def _list_lockouts(query: Facts, data: Facts, variables: Variables, now: float) -> Iterator[str]:
    """Yield the obstacles in `data`, the JSON output of one command.

    `account gaps` gives the would-be denials as `gaps`, and the servers as `programs`, each with
    the time since which it has recorded denials. `client list` gives `connections`. An obstacle is
    a client that the step would lock out, a server that has recorded for less than a day, or one
    that did not respond. `query` is the command's entry of `lockout_commands`.
    """
    step = query["step"]
    denials = data.get("gaps", []) if step == "auth enforcing" else []
    # Would-be denials from before the last server's start are ignored, because our own servers left
    # some until all had restarted. That hides no client: a start within the last day is an obstacle
    # itself, and servers forget older denials anyway.
    last_start = max((each["since_ms"] for each in data.get("programs", [])), default=0)
    for denial in (each for each in denials if each["last_ms"] > last_start):
        # Our proxies and canaries get their accounts after the servers. So unsigned requests from
        # their hosts are ignored for another hour.
        is_proxy = not denial["user"] and host_of(denial["address"]).strip("[]") in query["proxies"]
        if is_proxy and denial["last_ms"] < last_start + PROXIES_LATER_MS:
            continue
        who = repr(denial["user"]) if denial["user"] else "a client without an account"
        what = (
            f"{denial['action']} on {denial['resource']!r}"
            if denial["resource"]
            else "its requests"
        )
        yield f"{who} from {host_of(denial['address'])} would be refused {what} (cause: {denial['cause']})"
    for each in data.get("connections", []):
        host = host_of(each["address"]).strip("[]")
        # Without accounts, our own servers are listed too: from our hosts, and with no client id.
        if host in query["ours"] and not each["client_id"]:
            continue
        if each.get("user") == CANARY_ACCOUNT:  # Our own test client gets the new mode too.
            continue
        who = f"{each['client_id']!r} from {host}" if each["client_id"] else f"a client from {host}"
        if step == "tls disabled":
            yield f"{who} uses TLS"
        elif not _may_use_plaintext(host, variables):
            yield f"{who} uses no TLS, and is not in tls_plaintext_from"
    for each in data.get("programs", []):
        hours = (now - each["since_ms"] / 1000) / 3600
        if hours < NOTED_HOURS_MIN:
            yield f"{each['address']} has observed clients for {hours:.1f} h of {NOTED_HOURS_MIN} h"
    for address, text in data["problems"].items():
        yield f"{address} cannot be queried: {text}"


def _may_use_plaintext(host: str, variables: Variables) -> bool:
    networks = map(network_of, option(variables, "tls_plaintext_from"))
    return any(each is not None and ip_address(host) in each for each in networks)


def scrape_labels(variables: Variables) -> dict[str, str]:
    """The scheme and the certificate's name for Prometheus; `http` until site.yml has brought TLS."""
    if security_mode(variables, "tls") == "disabled":
        return {}
    # The roles `broker` and `nameserver` set these variables, so this run has deployed the host.
    is_deployed = "broker_services" in variables or "nameserver_service" in variables
    lacks = any(each["tls"] == "disabled" for each in running(variables).values())
    scheme = "http" if lacks and not is_deployed else "https"
    return {"__scheme__": scheme, "__tls_name": option(variables, "tls_certificate_name")}


def mode_notes(variables: Variables, groups: Groups) -> list[str]:
    """What preflight says in each run about who gets in."""
    auth, tls = (security_mode(variables, kind) for kind in KINDS)
    how = (
        f"with auth_mode {auth} and tls_mode {tls}"
        if is_secured(variables)
        else "without accounts and TLS"
    )
    open_to = f"insecure: ports are open to the inventory and base_client_networks, {how} (allow_insecure_listen)"
    notes = ["secured: clients need an account and TLS" if is_closed(variables) else open_to]
    if auth != "disabled" and groups.get("monitors"):
        notes.append(
            "with auth_mode enforcing, the firewall opens Prometheus, Alertmanager and node exporters "
            "to the inventory and base_operator_networks only"
        )
    return notes
