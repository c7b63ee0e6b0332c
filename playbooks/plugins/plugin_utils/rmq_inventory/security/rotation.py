"""Computes what rotate.yml changes on a host, why it may not, and what servers must then report.

A rotation replaces a secret without a restart: servers first accept the new one, then use it, and
then drop the old one. `what` names it:

    inner   the cluster secret, with which servers authenticate to each other
    pair    the key with which a pair's replicas do
    ca      the certificate authority, and with it every certificate

Before the run, the operator puts the new secret into the inventory, or the new CA into next/ of the
CA's directory. Hosts and servers report a secret only as a short digest (`known_as`), and have two
digests in the middle of a rotation. `on_host` gives what was read of a host's files. `running`
gives its running servers by instance name ("nameserver", or such as broker-a-1), each with its
modes, and with its keys' digests in `pair`.
"""

import hashlib
import ssl
from collections.abc import Iterator, Sequence
from pathlib import Path

from broker_trio.model.names import replica_of_instance
from broker_trio.ops.security.certificates import Authority
from broker_trio.ops.security.vault_files import ENCRYPTED

from ....module_utils.rmq_secured import CLUSTER_SECRET_FILE, certificates_in, known_as
from ..instances import (
    SERVER_GROUPS,
    Groups,
    HostVars,
    all_instances,
    canary_hosts,
    facts_of,
    hosts_of,
    instances_of,
    nameserver_of,
    proxy_hosts,
)
from ..messages import per_mistake, playbook_command
from ..variables import Variables, option
from .changes import ROTATED, running, unrotated
from .files import ca_directory, on_host
from .modes import KINDS, is_secured, pair_key_path, secure_command, security_mode


def _addresses(variables: Variables) -> dict[str, str]:
    """The servers that the inventory gives a host, by instance."""
    mine = variables["group_names"]
    brokers = instances_of(variables) if "brokers" in mine else []
    found = {each["instance"]: each["address"] for each in brokers}
    if "nameservers" in mine:
        found["nameserver"] = nameserver_of(variables)["address"]
    return found


def rotated_secrets(variables: Variables, what: str) -> dict[str, str]:
    """The inventory's secret for each file of a host that this rotation changes."""
    if what == "inner":
        return {CLUSTER_SECRET_FILE: option(variables, "vault_inner_secret")}
    paired = [name for name, each in running(variables).items() if each["pair"]]
    return {pair_key_path(variables, name): str(variables["broker_pair_key"]) for name in paired}


def stateless_hosts_to_rotate(groups: Groups, what: str) -> list[str]:
    """Return the hosts of the servers without data that have the secret which is rotated.

    gRPC proxies have the cluster secret and the CA. Web consoles and canaries (monitoring clients)
    have only the CA.
    """
    clients = [*groups.get("consoles", []), *canary_hosts(groups)] if what == "ca" else []
    return list(dict.fromkeys([*clients, *(proxy_hosts(groups) if what != "pair" else [])]))


def reload_seconds(hostvars: HostVars, groups: Groups, what: str) -> int:
    """Return how long to wait for the processes that cannot be asked which secrets they have.

    They are consoles, proxies, canaries, and the services that move a floating IP address to a
    master. Processes reload a secret every 5 s and TLS files every 10 s, so the wait is two such
    periods and a margin.
    """
    hosts = stateless_hosts_to_rotate(groups, what)
    if any(facts_of(hostvars, host).get("stateless") for host in hosts):
        return 22 if what == "ca" else 12
    floats = any(each["floating"] for each in all_instances(hostvars, groups["brokers"]))
    return 12 if floats and what != "pair" else 0


def rotation_problems(
    hostvars: HostVars, groups: Groups, hosts: Sequence[str], what: str
) -> list[str]:
    """Why a rotation cannot begin."""
    if what not in ("inner", "pair", "ca"):
        return ["name what to rotate: -e what=inner, -e what=pair or -e what=ca"]
    servers = hosts_of(groups, SERVER_GROUPS)
    others = [host for host in stateless_hosts_to_rotate(groups, what) if host not in servers]
    if left_out := [host for host in [*servers, *others] if host not in hosts]:
        return [f"--limit leaves out {', '.join(left_out)}: a rotation needs every host"]
    found = [(h, text) for h in servers for text in _problems(hostvars[h], what)]
    bare = [host for host in others if not facts_of(hostvars, host).get("has_etc")]
    undeployed = f"it was never deployed: first run {playbook_command('site')}"
    found += [(host, undeployed) for host in bare]
    return per_mistake(found, groups)


def _problems(variables: Variables, what: str) -> Iterator[str]:
    """Yield why the servers of one host cannot take part in a rotation of `what`."""
    servers = running(variables)
    kind = "tls" if what == "ca" else "auth"
    # The CA needs TLS, and the cluster secret needs accounts. For a pair's key, either will do.
    if not is_secured(variables) or (
        what != "pair" and security_mode(variables, kind) == "disabled"
    ):
        yield f"{kind}_mode is disabled: secure the cluster first, see docs/operating/security.md"
        return
    for name in _addresses(variables):
        who = replica_of_instance(name)
        if name not in servers:
            yield f"{who} is not running, and would miss the rotation: start it"
        elif any(servers[name][each] != security_mode(variables, each) for each in KINDS):
            yield f"{who} has other modes than the inventory: first run {playbook_command('site')}"
        elif what in ROTATED:
            # The host has two secrets from an interrupted rotation, and the inventory names a
            # third. That is refused: servers may sign with either, and a pair has room for two.
            known = servers[name]["pair"] if what == "pair" else on_host(variables)["inner"]
            new = map(known_as, rotated_secrets(variables, what).values())
            if len(known) > 1 and set(known).isdisjoint(new):
                yield f"a rotation to another {ROTATED[what]} was interrupted: finish that one first"
    if what != "ca":
        return
    if option(variables, "tls_certificate") or option(variables, "tls_trust"):
        yield "your own certificates are changed by the playbook site: see docs/operating/security.md"
    elif not Path(ca_directory(variables), "next/ca.pem").exists():
        yield f"no next CA in {ca_directory(variables)}/next/: {secure_command(variables)} --next-ca"
    elif _is_encrypted(variables, "ca.key") and not _is_encrypted(variables, "next/ca.key"):
        yield f"the next key would replace an encrypted one: {secure_command(variables)} --encrypt"


def _is_encrypted(variables: Variables, name: str) -> bool:
    path = Path(ca_directory(variables), name)
    return path.is_file() and path.read_bytes().startswith(ENCRYPTED)


def rotation_plan(hostvars: HostVars, hosts: Sequence[str], what: str, waits: bool) -> str:
    """Return the plan of rotate.yml. It says so if the inventory's secret is the one in use.

    With `waits`, a rotation of the CA stops after its first step, until clients trust the new CA.
    """
    if what == "ca":
        then = "until clients have it" if waits else "renew all certificates, drop the old CA"
        return f"plan: trust the next CA beside the old one, {then}; no restart"
    name = ROTATED[what]
    if due := [host for host in hosts if what in unrotated(hostvars[host])]:
        return f"plan: accept {name} on {', '.join(due)}, use it, drop the old one; no restart"
    return f"plan: no change, all hosts have {name} already; write a new one into the vault first"


def combined_ca_pem(present: str, coming: str, coming_key: str) -> str:
    """Return a `ca.pem` with both the present CAs and the coming one.

    Raises `ValueError` if the coming CA cannot issue a certificate with its key.
    """
    Authority(coming, coming_key).issue(["localhost"])
    return "".join(dict.fromkeys(certificates_in(present + coming)))


def expected_digests(
    hostvars: HostVars, groups: Groups, what: str
) -> dict[str, dict[str, list[str]]]:
    """By address, the digests that a server reports once it has read the files of its host."""
    found = {}
    for host in hosts_of(groups, SERVER_GROUPS):
        there = on_host(hostvars[host])
        tls = {"ca": _digests(there["ca"]), "certificate": _digests(there["certificate"][:1])}
        for name, address in _addresses(hostvars[host]).items():
            secrets = {"inner": there["inner"], "pair": there["programs"][name]["pair"]}
            found[address] = tls if what == "ca" else {what: secrets[what]}
    return found


def _digests(certificates: Sequence[str]) -> list[str]:
    return [hashlib.sha256(ssl.PEM_cert_to_DER_cert(each)).hexdigest()[:8] for each in certificates]
