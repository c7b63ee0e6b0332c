"""Provides an inventory of three nameservers and a pair, and what the module rmq_status returns."""

import json
from typing import Any

from broker_trio.client.admin.pairs.view import PairView
from tests.unit.client.admin.pairs.views import NAME, NAMESERVERS, asked


def inventory(**reads: dict[str, Any]) -> tuple[dict[str, Any], dict[str, list[str]]]:
    """The hosts' variables and the groups. `reads` replaces results of rmq_host, as `mq_2`."""
    hostvars: dict[str, Any] = {}
    for number in (1, 2, 3):
        facts = {"units": {"broker-trio-nameserver.service": "active"}, "configured": {}}
        hostvars[f"ns-{number}"] = {"ansible_host": f"127.0.1.{number}", "facts": facts}
    for number in (1, 2):
        instance = f"{NAME}-{number}"
        units = {f"broker-trio-broker@{instance}.service": "active"}
        facts = {"units": units, "configured": {instance: []}, "stores_begun": ["/store"]}
        hostvars[f"mq-{number}"] = {"ansible_host": f"127.0.0.{number}", "facts": facts}
        hostvars[f"mq-{number}"] |= {"broker_name": NAME, "broker_id": number - 1}
    for host, variables in hostvars.items():
        read = reads.get(host.replace("-", "_"), {"facts": variables.pop("facts")})
        variables |= {"host_read": read, "cluster_name": "c", "broker_data": "/store"}
    return hostvars, {"nameservers": ["ns-1", "ns-2", "ns-3"], "brokers": ["mq-1", "mq-2"]}


def ask(seen: PairView, pair: dict[str, str] | None = None) -> dict[str, Any]:
    """The result on a host with 0.13.0, in a cluster whose servers respond as in this view."""
    nameservers = [
        {"nameserver": at, **({"missing": []} if at in seen.nameservers else {"error": "refused"})}
        for at in NAMESERVERS
    ]
    brokers = [
        {"broker": NAME, "id": 0 if one is seen.master else one.replica_id, "address": address}
        | {"version": "0.13.0 (as V5_3_4)"}
        for address, one in seen.replicas.items()
    ]
    printed = {
        "nameservers": json.dumps({"nameservers": nameservers}),
        "brokers": json.dumps({"brokers": brokers}),
        "pairs": [pair or asked(seen)],
        "errors": [],
        "status": "",
    }
    return {"printed": printed}
