"""Decides whether the Grafana that the playbooks install uses TLS, and computes its certificate.

It does if the cluster has TLS, because its admin's password would otherwise cross the network in
plain text. Grafana gets a file of its own, as it may not read the secrets of our servers.
"""

from collections.abc import Iterator
from typing import Any

from broker_trio.model.parse.addresses import join_address

from ....module_utils.rmq_secured import GRAFANA_CERTIFICATE_FILE
from ..instances import Groups, HostVars, address_of
from ..variables import Variables, option
from .files import Texts, choose_served_pem, names_of, on_host, tls_paths, tls_sources
from .modes import security_mode


def grafana_has_tls(hostvars: HostVars, groups: Groups, monitor: str) -> bool:
    """A monitor may have other modes than the cluster, so both count."""
    hosts = [monitor, *groups.get("nameservers", [])[:1]]
    return bool(option(hostvars[monitor], "grafana_install")) and all(
        security_mode(hostvars[host], "tls") != "disabled" for host in hosts
    )


def grafana_base_url(hostvars: HostVars, groups: Groups, monitor: str) -> str:
    """Where browsers reach the Grafana that the playbooks install on a monitor."""
    variables = hostvars[monitor]
    scheme = "https" if grafana_has_tls(hostvars, groups, monitor) else "http"
    return f"{scheme}://{join_address(address_of(variables), option(variables, 'grafana_port'))}"


def grafana_trust_file(hostvars: HostVars, groups: Groups, url: str) -> str:
    """The controller's file of the cluster's CAs if `url` is a monitor's Grafana, or else ""."""
    for monitor in groups.get("monitors", []):
        is_ours = url.rstrip("/") == grafana_base_url(hostvars, groups, monitor)
        if is_ours and grafana_has_tls(hostvars, groups, monitor):
            return tls_paths(hostvars[monitor])["trust"]
    return ""


def grafana_certificate_files(variables: Variables, texts: Texts) -> list[dict[str, Any]]:
    """`files` for rmq_files: Grafana's key and certificate, unless the present ones can stay."""
    served = choose_served_pem(texts, names_of(variables), on_host(variables)["grafana"])
    file = {"path": GRAFANA_CERTIFICATE_FILE, "content": served, "group": "grafana", "mode": "0640"}
    return [file] if served else []


def list_certificate_problems(hostvars: HostVars, groups: Groups) -> Iterator[str]:
    """Yield an error for each monitor whose Grafana cannot get a certificate."""
    for monitor in groups.get("monitors", []):
        if not grafana_has_tls(hostvars, groups, monitor):
            continue
        present = tls_sources(hostvars[monitor])
        missing = [
            path for name, path in tls_paths(hostvars[monitor]).items() if name not in present
        ]
        if missing:
            yield (
                f"{monitor}: Grafana needs a certificate, and there is no {', '.join(missing)}: "
                "restore that, or set tls_certificate and tls_key for this host"
            )
