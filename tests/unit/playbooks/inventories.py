"""Inventories for tests, as host variables and groups: what filters are given."""

from typing import Any

Found = tuple[dict[str, Any], dict[str, list[str]]]
KEY = "sixteen characters or more"
SETTINGS: dict[str, Any] = {
    "broker": {"store": {"retention_hours": {}, "flush_disk_type": {}}, "log_json": {}},
    "nameserver": {"routes": {"scan_interval_s": {}}},
}
"""A part of what the servers read, as playbooks/vars/settings.yml has it."""


def cluster(**hosts: dict[str, Any]) -> Found:
    """Two nameservers and these brokers."""
    common = {"cluster_name": "c", "allow_insecure_listen": True, "broker_pair_key": KEY}
    found: dict[str, Any] = {
        "ns1": {"ansible_host": "10.0.0.1", **common},
        "ns2": {"ansible_host": "10.0.0.2", **common},
    }
    for number, (name, values) in enumerate(hosts.items(), 3):
        found[name] = {"ansible_host": f"10.0.0.{number}", **common, **values}
    groups = {"nameservers": ["ns1", "ns2"], "brokers": list(hosts)}
    return found, {"all": list(found), **groups}


def pair_of(first: int, second: int) -> Found:
    """A pair on the hosts a0 and a1, with these broker ids."""
    return cluster(
        a0={"broker_name": "broker-a", "broker_id": first},
        a1={"broker_name": "broker-a", "broker_id": second},
    )


def pair_with(**variables: Any) -> Found:
    hostvars, groups = pair_of(0, 1)
    return {host: own | variables for host, own in hostvars.items()}, groups


def pair(**variables: Any) -> Found:
    both = {"broker_name": "broker-a", **variables}
    return cluster(a0={"broker_id": 0, **both}, a1={"broker_id": 1, **both})
