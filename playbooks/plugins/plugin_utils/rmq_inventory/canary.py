"""Computes the canary's secret file and the section `[auth]` of its settings.

The canary signs in with an account of its own, and never gets the cluster secret.

The playbooks call these functions when they deploy a canary. All accounts are read from the
inventory's variables of the first nameserver.
"""

import hashlib
from typing import Any

from broker_trio.model.names import CANARY_ACCOUNT

from .instances import Groups, HostVars, canary_hosts, facts_of
from .security.modes import accounts_of, security_mode
from .variables import option

SECRET_FILE = "/etc/broker-trio/canary/secret"


def _find_account(hostvars: HostVars, groups: Groups, name: str) -> dict[str, Any]:
    accounts = accounts_of(hostvars[groups["nameservers"][0]])
    return next(each for each in accounts if each["name"] == name)


def canary_auth_section(hostvars: HostVars, groups: Groups, host: str) -> dict[str, Any]:
    """Return `[auth]` for the canary on a host.

    Prometheus scrapes the canary with the secret of the account `prometheus`. The canary gets only
    the digests of that secret and, if the account has one, of its `old_secret`.
    """
    scraper = _find_account(hostvars, groups, "prometheus")
    secrets = [str(scraper[key]) for key in ("secret", "old_secret") if scraper.get(key)]
    return {
        "mode": security_mode(hostvars[host], "auth"),
        "secret_file": SECRET_FILE,
        "scrape_secret_sha256": [hashlib.sha256(each.encode()).hexdigest() for each in secrets],
    }


def canary_secret_files(hostvars: HostVars, groups: Groups, host: str) -> list[dict[str, Any]]:
    """Return the secret file of the canary's account, for the module rmq_files to write."""
    secret = _find_account(hostvars, groups, CANARY_ACCOUNT)["secret"]
    group = option(hostvars[host], "base_user")
    return [{"path": SECRET_FILE, "content": f"{secret}\n", "group": group, "mode": "0640"}]


def deployed_canary_hosts(hostvars: HostVars, groups: Groups) -> list[str]:
    """Return those of the inventory's canary hosts that have a canary installed already.

    The host fact `stateless` lists which of console, proxy and canary have a systemd unit there.
    """
    return [
        host
        for host in canary_hosts(groups)
        if "canary" in facts_of(hostvars, host).get("stateless", [])
    ]
