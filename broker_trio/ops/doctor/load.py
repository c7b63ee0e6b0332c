"""Reports for `doctor` how close each broker is to its limit, and who causes a high load.

`broker-trio doctor` checks a running cluster, and judge.py calls `judge_loads` with the brokers
that responded. Each reports its load of about the last ten seconds. *Saturation* is its own measure
of that load: the share of its request capacity that it uses. Only a busy broker names its heaviest
clients and topics.
"""

from collections.abc import Iterator
from typing import Final

from broker_trio.ops.doctor.cluster_facts import BrokerSeen
from broker_trio.ops.doctor.findings import Finding
from broker_trio.wire.bodies.facts import BrokerLoad

CHECK: Final = "load"
ADVICE: Final = "if this lasts: broker-trio runbook BrokerSaturated"


def describe_load(load: BrokerLoad) -> str:
    parts = [f"saturation {load.saturation:.0%}"]
    if load.refused_per_s:
        parts.append(f"it refuses {load.refused_per_s:,.1f} sends a second")
    if clients := [f"{client} ({share:.0%})" for client, share in load.clients.items()]:
        parts.append(f"heaviest clients: {', '.join(clients)}")
    if topics := [f"{topic} ({rate:,.0f} messages/s)" for topic, rate in load.topics.items()]:
        parts.append(f"heaviest topics: {', '.join(topics)}")
    return "; ".join(parts)


def judge_loads(brokers: list[BrokerSeen]) -> Iterator[Finding]:
    """Yield a finding for each broker that reports its load."""
    for broker in brokers:
        load = broker.facts.load if broker.facts else None
        if load is None:
            continue
        if load.is_saturated:
            yield Finding("warn", CHECK, broker.label, describe_load(load), ADVICE)
        else:
            yield Finding(
                "info" if load.is_busy else "ok", CHECK, broker.label, describe_load(load)
            )
