"""Writes docs/operating/metrics.md, the reference of all metrics, for `python -m grafana.src`.

Its tables come from the *catalogue*, in which the servers declare each metric family.
"""

import re

from broker_trio.metrics import catalogue
from broker_trio.metrics.families import Family, FamilyStatus, MetricKind
from grafana.src.upstream import DIFFERENCES

HEAD = """# Metrics

Each process exposes its own metrics at `/metrics`, by default on port 10913 (broker), 9878 (nameserver), 8083 (proxy) or 9882 (canary). A worker needs `--http`. Drills and hosts use the node exporter.

<!-- `python -m grafana.src` generates this page from broker_trio/metrics/catalogue.py. -->

- A name that ends in `_total` is a counter. The others are gauges, unless their row names another type.
- Except for drills, hosts and workers, `rocketmq_*` and `brokertrio_*` series have the labels `cluster`, `node_type` (`broker`, `nameserver`, `proxy` or `canary`) and `node_id`. The tables have the others in braces.
- A broker's `node_id` is its name, which both replicas share. Use `instance` or `brokertrio_broker_info` to tell them apart.
- `rocketmq_*` metrics have the names and units (milliseconds) of RocketMQ 5. `brokertrio_*` metrics use base units.
- RocketMQ's metrics for tiered storage, RocksDB and the controller do not exist here.
- Unless its row says otherwise, a missing gauge means unknown, not 0.
- Consumer lag comes from committed offsets, so it keeps growing after the last consumer disconnects.
- Beyond {limit:,} series (`http.series_max`), a server first drops series of topics and groups that no alert reads, and counts them in `brokertrio_metrics_dropped_series_total`. Most series of deleted topics and groups disappear at once.
- Servers also expose the usual `process_*` and `python_gc_*` metrics of Prometheus' client library.
- The recording rule `cluster:brokertrio_ns_route_tables:count` counts the different route tables in a cluster.
"""

COMPARED = """
Labels and values match those of Apache RocketMQ 5.5.1, as `tests/interop/test_exposed.py` checks, with these exceptions:

"""

SECTIONS = (
    ("All servers", catalogue.SHARED_FAMILIES),
    ("Accounts", catalogue.ACCESS_FAMILIES),
    ("TLS", catalogue.TLS_FAMILIES),
    ("Broker: RocketMQ metrics", catalogue.NATIVE_FAMILIES),
    ("Broker: additional metrics", catalogue.BROKER_FAMILIES),
    ("Transactions", catalogue.TRANSACTION_FAMILIES),
    ("Pairs: epochs, roles and replication", catalogue.PAIR_FAMILIES),
    ("Nameserver", catalogue.NAMESERVER_FAMILIES),
    ("Proxy", catalogue.PROXY_FAMILIES),
    ("Canary", catalogue.CANARY_FAMILIES),
    ("Drills", catalogue.DRILL_FAMILIES),
    ("Hosts (through the node exporter)", catalogue.HOST_FAMILIES),
    ("Workers", catalogue.WORKER_FAMILIES),
)


def page() -> str:
    """The whole document."""
    listed = {family.name for _, families in SECTIONS for family in families}
    listed.update(family.name for family in catalogue.LIBRARY_FAMILIES)  # HEAD names these.
    assert listed == catalogue.CATALOGUE.keys(), "a table of the catalogue is missing in SECTIONS"
    parts = [HEAD.format(limit=catalogue.SERIES_MAX)]
    for title, families in SECTIONS:
        parts.append(f"\n## {title}\n\n| metric | meaning |\n|---|---|\n")
        parts += [row(family) for family in families if family.status is FamilyStatus.NOW]
        if later := [f"`{one.name}`" for one in families if one.status is FamilyStatus.LATER]:
            parts.append(f"\nNot exposed: {', '.join(later)}.\n")
        if families is catalogue.NATIVE_FAMILIES:
            reasons = dict.fromkeys(one.why for one in DIFFERENCES)
            parts += [COMPARED, *[f"- {why}\n" for why in reasons]]
    return "".join(parts)


def row(family: Family) -> str:
    """One line of a table; a label names its values where they are few."""
    known: dict[str, list[str]] = {name: [] for name in family.labels}
    for values in family.known:
        for name, value in zip(family.labels, values, strict=True):
            if value not in known[name]:
                known[name].append(value)
    labels = f" `{{{','.join(family.labels)}}}`" if family.labels else ""
    usual = MetricKind.COUNTER if family.name.endswith("_total") else MetricKind.GAUGE
    kind = "" if family.kind is usual else f" ({family.kind})"
    text = family.help
    for name, found in known.items():
        # The help of some families explains every value.
        if not all(re.search(rf"\b{re.escape(value)}\b", family.help) for value in found):
            text += f" `{name}`: {', '.join(found)}."
    return f"| `{family.name}`{labels}{kind} | {text} |\n"
